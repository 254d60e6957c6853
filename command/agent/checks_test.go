package agent

import (
	"bytes"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/command/agent/config"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// The command asks a server with the files of an agent that has joined.
func TestHostChecksUseTheAgentsCertificate(t *testing.T) {
	t.Parallel()
	r := startSecure(t, "")
	m := r.joined("second")
	c := config.Default()
	c.DataDir, c.Client.StateDir, c.TLS.Auto, c.Ports.Serf = string(m.dir), string(m.dir), true, 0
	require.NoError(t, os.WriteFile((&agent{config: c}).hostIDFile(), []byte(m.ID+"\n"), 0o600))
	checks := HostChecks(t.Context(), c)
	require.True(t, checks[1].Passed, checks[1].Text)
	require.Contains(t, checks[1].Text, "reached a server")
	require.Equal(t, driver.HostCheck{Name: "clock", Passed: true, Text: "the clock agrees with a server's"}, checks[2])
}

func TestChangesOfChecksAreLoggedOnce(t *testing.T) {
	t.Parallel()
	var log bytes.Buffer
	a := newAgent(config.Default(), nil, &log)
	var checks []driver.HostCheck
	for _, passed := range []bool{true, false, false, true, true} {
		checks = a.reportChecks(checks, []driver.HostCheck{{Name: "data", Passed: passed}})
	}
	require.Regexp(t, `^.*WARN.*host check failed: check=data.*\n.*passes again: check=data$`,
		strings.TrimSpace(log.String()))
}
