package command

import (
	"encoding/json"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testport"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
)

func TestHostCheck(t *testing.T) {
	clearEnvironment(t)
	dir := t.TempDir()
	file := filepath.Join(dir, "agent.hcl")
	require.Equal(t, ExitUsage, run(t, "host", "check", "here").code)
	require.Contains(t, refused(t, "host check -config "+file), "agent.hcl")

	require.NoError(t, os.WriteFile(file, fmt.Appendf(nil, `data_dir = %q
		bind_addr = "127.0.0.1"
		ports { serf = %d }
		client {
			enabled = true
			drivers = ["fake"]
			retry_join = ["127.0.0.1"]
		}`, dir, netip.MustParseAddrPort(testport.Reserve(t)).Port()), 0o600))
	require.Regexp(t, `(?m)^ok +ports +no known firewall.*\n\w+ +clock +the clock`, do(t, "host check -config "+file))

	server := fmt.Sprintf("[%q]", testport.Reserve(t))
	require.NoError(t, os.WriteFile(filepath.Join(dir, "servers.json"), []byte(server), 0o600))
	r := run(t, "host", "check", "-config", file, "-json")
	require.Equal(t, ExitFailed, r.code, r.err)
	var results []map[string]any
	require.NoError(t, json.Unmarshal([]byte(r.out), &results))
	require.Subset(t, results[1], map[string]any{"name": "ports", "passed": false, "blocks": "instances"})
	require.Contains(t, results[1]["text"], "cannot reach RPC of a server")
}

func TestFailedChecksAreShown(t *testing.T) {
	c := newNetworkCloud(t)
	do(t, "network create -cidr 10.1.0.0/24 web")
	do(t, "instance run -flavor 1 -image disk one")
	port := do(t, "port list -instance one -t {{range.}}{{.id}}{{end}}")
	h := instances.HostByName(c.core.Stale(), "h1").Copy()
	h.FailedChecks = []instances.FailedCheck{{Name: "clock", Text: "it is late"},
		{Name: "bridge", Text: "packets are lost", Cure: "first\nsecond\x1b", Blocks: instances.AbilityNetworks}}
	propose(t, commands.HostRegister, c.core, &instances.HostRegisterRequest{Host: *h, Now: now()})

	require.Regexp(t, `h1 .* up, takes no networks .* clock, bridge\n`, do(t, "host status"))
	require.Regexp(t, `\nwarning +clock +it is late\nFAILED +bridge +packets are lost \(blocks networks\)\n`+
		` +To cure it, run as root:\n +first\n +second$`, do(t, "host status h1"))
	require.Contains(t, do(t, "port status "+port),
		"Problem: on h1, check bridge fails: packets are lost\nWhat to do: run as root on h1:\n  first\n  second")
}
