package command

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestProviderRules(t *testing.T) {
	newNetworkCloud(t)
	require.Regexp(t, `smtp +egress +tcp +25 +all`, do(t, "provider-rule set -protocol TCP -port 25 smtp"))
	do(t, "provider-rule set -ingress -remote 203.0.113.9/24 -description noisy scanner")
	do(t, "provider-rule set -protocol tcp -port 25-26 smtp")
	require.Regexp(t, `scanner +ingress +all +all +203.0.113.0/24 +noisy\nsmtp +egress +tcp +25-26 +all +-$`,
		do(t, "provider-rule list"))
	for args, why := range map[string]string{"x": "would drop all packets", "-port 25 x": "need a protocol",
		"-protocol smtp x": "invalid protocol", "-remote nowhere x": "invalid remote",
		"-protocol tcp a:b": "invalid name"} {
		require.Contains(t, refused(t, "provider-rule set "+args), why)
	}
	do(t, "provider-rule delete scanner")
	require.Contains(t, refused(t, "provider-rule delete scanner"), "does not exist")
	require.JSONEq(t, `[{"name": "smtp", "direction": "egress", "protocol": "tcp", "port_min": 25, "port_max": 26}]`,
		do(t, "provider-rule list -json"))
}
