package compute_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// shareWithBob lets an administrator share <name> with bob's project.
func (c *networkCloud) shareWithBob(kind, name, action string) {
	c.t.Helper()
	c.make(name+"-share", `admin POST /v2.0/rbac-policies 201 {"rbac_policy": {"object_type": "`+kind+`",
		"object_id": "<`+name+`>", "action": "`+action+`", "target_tenant": "`+c.projectOf("bob")+`"}}`)
}

func (c *networkCloud) projectOf(user string) string {
	c.t.Helper()
	_, rest, _ := strings.Cut(c.call(user+` GET /v2.0/security-groups?fields=project_id&shared=false 200`),
		`"project_id":"`)
	project, _, _ := strings.Cut(rest, `"`)
	return project
}

func TestBootWithShares(t *testing.T) {
	t.Parallel()
	c := newNetworkCloud(t)
	c.make("web", `alice POST /v2.0/security-groups 201 {"security_group": {"name": "web"}}`)
	const wish = `"networks": [{"uuid": "<net>"}], "security_groups": [{"name": "web"}]`
	c.boot("bob", "vm", 400, wish)
	c.shareWithBob("network", "net", "access_as_shared")
	c.boot("bob", "vm", 400, wish)
	c.shareWithBob("security_group", "web", "access_as_shared")
	c.boot("bob", "vm", 202, `"security_groups": [{"name": "web"}]`)
	require.Contains(t, c.call(`bob GET /servers/<vm>/os-interface 200`), c.ids["net"])
	require.Contains(t, c.call(`bob GET /servers/<vm>/os-security-groups 200`), c.ids["web"])
	c.call(`admin DELETE /v2.0/rbac-policies/<net-share> 409`)
	c.call(`admin DELETE /v2.0/rbac-policies/<web-share> 409`)

	c.network("admin", "ext", "198.51.100.0/24", "")
	c.shareWithBob("network", "ext", "access_as_external")
	c.call(`bob POST /os-floating-ips 200 {"pool": "ext"}`)
	c.call(`alice POST /os-floating-ips 404 {"pool": "ext"}`)
	c.boot("bob", "outside", 403, `"networks": [{"uuid": "<ext>"}]`)
}
