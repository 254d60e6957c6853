package network

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// port is a target on a network of another project.
type port struct {
	networkProject, deviceOwner string
	shared                      bool
}

func (p *port) PolicyAttribute(name string) (string, bool) {
	switch name {
	case "network:project_id":
		return p.networkProject, true
	case "networks:shared":
		return policy.Flag(p.shared), true
	case "port:device_owner":
		return p.deviceOwner, true
	}
	return "", false
}

func caller(project structs.ProjectID, roles ...string) policy.Caller {
	return policy.Caller{Authenticated: true, UserID: "u", ProjectID: project, Roles: roles}
}

var (
	admin         = caller("admins", "admin", "manager", "member", "reader")
	service       = caller("services", "service")
	portMember    = caller("p", "member", "reader")
	networkMember = caller("n", "member", "reader")
	networkReader = caller("n", "reader")
	stranger      = caller("x", "manager", "member", "reader")
	callers       = []policy.Caller{admin, service, portMember, networkMember, networkReader, stranger}
)

// allowed returns, for each caller, 1 if a rule allows it to act on a port of project p.
func allowed(rules *policy.Set, rule *policy.Rule, object policy.Object) (answers string) {
	for _, c := range callers {
		c.Rules = rules
		if c.Can(rule, policy.Target{ProjectID: "p", Object: object}) {
			answers += "1"
		} else {
			answers += "0"
		}
	}
	return answers
}

// The checks are defaults of Neutron 2026.1.
func TestDefaultsOfNeutron(t *testing.T) {
	t.Parallel()
	plain := &port{networkProject: "n", deviceOwner: "compute:nova"}
	router := &port{networkProject: "n", deviceOwner: "network:dhcp"}
	shared := &port{networkProject: "n", shared: true}
	for _, c := range []struct {
		name, check string
		target      *port
		want        string
	}{
		{"test:delete_network", CheckAdmin + " or " + CheckMember, plain, "101000"},
		{"test:create_port", CheckAdmin + " or " + CheckMember + " or " + CheckService, plain, "111000"},
		{"test:create_port:profile", CheckService, plain, "010000"},
		{"test:get_port", CheckAdmin + " or " + CheckService + " or " + CheckNetworkReader + " or " + CheckReader,
			plain,
			"111110"},
		{"test:device_owner", "not rule:network_device or " + CheckAdmin + " or " + CheckService + " or " +
			CheckNetworkMember, plain, "111111"},
		{"test:device_owner", "not rule:network_device or " + CheckAdmin + " or " + CheckService + " or " +
			CheckNetworkMember, router, "110100"},
		{"test:subnet_id", CheckAdmin + " or " + CheckNetworkMember + " or rule:shared", plain, "100100"},
		{"test:subnet_id", CheckAdmin + " or " + CheckNetworkMember + " or rule:shared", shared, "111111"},
		{"test:owner", "rule:owner", plain, "001000"},
		{"test:create_rule", CheckAdmin + " or " + CheckGroupMember, plain, "100000"},
		{"test:create_forwarding", CheckAdmin + " or " + CheckParentMember, plain, "100000"},
		{"test:target_project", CheckAdmin + " or not field:rbac_policy:target_project=*", plain, "111111"},
	} {
		require.Equal(t, c.want, allowed(nil, Policy.Fixed(c.name, c.check), c.target), "%s of %+v", c.name, c.target)
	}
}

// An operator can paste Neutron's policy file below "network:". Its common rules do not change
// those of other services, and the other way round.
func TestPolicyFile(t *testing.T) {
	t.Parallel()
	show, list := Policy.Define("get_ndp_proxy", "rule:owner"), policy.Define("test:list", "rule:service_api")
	defaults := []policy.Entry{{Block: show.Block(), Name: show.Name(), Check: show.Check()},
		{Name: list.Name(), Check: list.Check()}}
	plain := &port{networkProject: "n"}
	set, err := policy.Parse("p.yaml", []byte(`
service_api: role:manager
network:
  owner: tenant_id:%(tenant_id)s or tenant_id:%(network:tenant_id)s or rule:ours
  ours: role:member and rule:service_api
  service_api: role:nobody
  get_local_ip: field:subnetpools:shared=True
`), defaults)
	require.NoError(t, err)
	require.Equal(t, "001110", allowed(set, show, plain))
	require.Equal(t, "100001", allowed(set, list, plain))
	require.Equal(t, []string{"p.yaml:7: rule get_local_ip of Neutron has no effect here"}, set.Notes())

	for text, want := range map[string]string{
		"get_ndp_proxy: '@'": `p.yaml:1: unknown rule "get_ndp_proxy", to which no other rule refers; ` +
			`rules of Neutron go into the map "network"`,
		"service_api: member":                    `invalid check "member"`,
		"get_ndp_proxy: tenant_id:%(tenant_id)s": `rules of Neutron go into the map "network"`,
		"network:\n  get_ndp_prxy: '@'":          `p.yaml:2: unknown rule "get_ndp_prxy", to which no other rule refers; did you mean "get_ndp_proxy"?`,
		"network:\n  context_is_admin: '@'": `p.yaml:2: rule network/context_is_admin: all services have the same ` +
			`administrators`,
		"network:\n  get_ndp_proxy: rule:project_member_api": `rule network/get_ndp_proxy: unknown rule "project_member_api"`,
		"network:\n  get_ndp_proxy: field:networks:share=True": `unknown field "networks:share" (want one of ` +
			`address_groups:shared, `,
		"network:\n  get_ndp_proxy: field:networks:shared=yes":   `(want field:networks:shared=True or field:networks:shared=False)`,
		"network:\n  get_ndp_proxy: field:port:device_owner=~a(": `invalid regular expression`,
		"network:\n  get_ndp_proxy: field:port:device_owner=":    `invalid value ""`,
		"network:\n  get_ndp_proxy: {a: b}":                      `invalid check`,
	} {
		_, err := policy.Parse("p.yaml", []byte(text), defaults)
		require.ErrorContains(t, err, want, text)
	}
	_, err = policy.Parse("p.yaml", []byte("network:\n  # get_ndp_proxy: '@'\n"), defaults)
	require.NoError(t, err)
}

// Checks of list elements allocate nothing.
func TestListsDoNotAllocate(t *testing.T) {
	ports, rule := make([]port, 10), Policy.Fixed("test:get_port", CheckAdmin+" or "+CheckNetworkReader+
		" or rule:shared")
	require.Zero(t, testing.AllocsPerRun(10, func() {
		for i := range ports {
			networkReader.Can(rule, policy.Target{ProjectID: "p", Object: &ports[i]})
		}
	}))
}

func BenchmarkGetPort(b *testing.B) {
	rule := Policy.Fixed("test:get_port", CheckAdmin+" or "+CheckService+" or "+CheckNetworkReader+" or "+CheckReader)
	p := &port{networkProject: "n"}
	b.ReportAllocs()
	for b.Loop() {
		portMember.Can(rule, policy.Target{ProjectID: "p", Object: p})
	}
}
