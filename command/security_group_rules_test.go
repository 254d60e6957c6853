package command

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestRulesAndGroupsOfAnInstance(t *testing.T) {
	newNetworkCloud(t)
	do(t, "network create -cidr 10.1.0.0/24 net")
	do(t, "security-group create web")
	do(t, "security-group allow -protocol TCP -port 8100:8199 web")
	id := do(t, "security-group allow -protocol udp -port 53 -to 10.0.0.0/8 web -t {{.id}}")
	require.Regexp(t, id+` +egress +udp 53 to 10.0.0.0/8`, do(t, "security-group rules web"))
	require.Contains(t, refused(t, "security-group revoke web"), "no such rule")
	do(t, "security-group revoke -protocol tcp -port 8100-8199 web")
	do(t, "security-group revoke web "+id[:8])
	for _, verb := range []string{"allow", "allow", "revoke"} {
		do(t, "security-group "+verb+" -protocol tcp -port 1-65535 web")
	}
	require.NotRegexp(t, "tcp|udp", do(t, "security-group rules web"))

	do(t, "instance run -flavor 1 -image disk a")
	const as = " -t {{.security_groups}}{{.tags}}{{.metadata}}"
	require.Equal(t, "[web][x]map[k:v]",
		do(t, "instance update -add-security-group web -remove-security-group default -tag x -meta k=v a"+as))
	require.Regexp(t, `(?s)Image += disk \(.*Groups += web\n`, do(t, "instance status a"))
	require.Equal(t, "[web][]map[]", do(t, "instance update -remove-tag x -remove-meta k a"+as))
}
