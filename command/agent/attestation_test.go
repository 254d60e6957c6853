//go:build unix

package agent

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testwait"
)

func TestHostsAreAttested(t *testing.T) {
	t.Parallel()
	r := startAgent(t, "server {\n attestation { command = [\"/bin/sh\", \"-c\", \"echo measured\"] }\n}")
	admin := r.tokenOf("admin")
	require.Eventually(t, func() bool {
		hosts := r.request("GET /v1/hosts", "", admin).body
		return strings.Contains(hosts, `"verdict":"trusted","reason":"measured"`) &&
			strings.Contains(hosts, "CUSTOM_ATTESTED_HOST")
	}, testwait.Timeout, 50*time.Millisecond)
}
