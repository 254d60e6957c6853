package command

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/compute"
)

// newNetworkCloud is a cloud with a host that is connected to a physical network.
func newNetworkCloud(t *testing.T, options ...func(*compute.Options)) *testCloud {
	c := newCloud(t, options...)
	c.login()
	host := c.core.AddHost("h1")
	propose(t, networks.AgentRegister, c.core, &networks.AgentRegisterRequest{Agent: networks.Agent{HostID: host.ID,
		Host: host.Name, Tunnel: netip.MustParseAddr("10.9.0.1"), Physical: []string{"provider"},
		Missing: map[networks.NetworkType]string{networks.TypeVLAN: "no module"}}})
	c.work()
	c.upload("disk")
	return c
}

// do runs a command that must succeed, and returns its output without the newline.
func do(t *testing.T, line string) string {
	t.Helper()
	r := run(t, strings.Fields(line)...)
	require.Equal(t, 0, r.code, "%s\n%s", line, r.err)
	return strings.TrimSuffix(r.out, "\n")
}

// refused runs a command that must fail, and returns its message.
func refused(t *testing.T, line string) string {
	t.Helper()
	r := run(t, strings.Fields(line)...)
	require.Equal(t, ExitFailed, r.code, "%s\n%s", line, r.out)
	require.Empty(t, r.out, line)
	return r.err
}

// TestFirstNetwork goes from an empty project to an instance with a floating IP, and back.
func TestFirstNetwork(t *testing.T) {
	newNetworkCloud(t)
	r := run(t, "instance", "run", "-flavor", "1", "-image", "disk", "alone")
	require.Equal(t, 0, r.code, r.err)
	require.Contains(t, r.err, "The project has no network")
	require.Contains(t, refused(t, "floating-ip create"), "there is no external network")

	do(t, "network create -external -physical provider -cidr 192.0.2.0/24 -pool 192.0.2.100-192.0.2.199 outside")
	require.Contains(t, do(t, "network create -cidr 10.1.0.0/24 -cidr fd00:1::/64 -router main web"),
		"  web  10.1.0.0/24, fd00:1::/64")
	require.Regexp(t, `outside +192\.0\.2\.0/24 +yes +no\n`, do(t, "network list")+"\n")

	do(t, "instance run -flavor 1 -image disk one")
	require.Regexp(t, `Addresses = web=10\.1\.0\.\d+, web=fd00:1::`, do(t, "instance status one"))
	address := do(t, "floating-ip create -instance one -t {{.address}}")
	require.Regexp(t, `^192\.0\.2\.1\d\d$`, address)
	require.Contains(t, do(t, "instance status one"), "web="+address)
	require.Contains(t, refused(t, "floating-ip create -instance one"), "one already has the floating IP "+address)
	require.Regexp(t, address+` +\w+ +one +10\.1\.0\.`, do(t, "floating-ip list"))

	require.NotContains(t, do(t, "floating-ip detach "+address), "one")
	require.Contains(t, do(t, "floating-ip attach "+address+" one"), address+"  one (10.1.0.")
	require.Contains(t, refused(t, "floating-ip attach "+address+" alone"), "has no network interface")
	require.Contains(t, refused(t, "network delete web"), "one port uses the network")
	do(t, "floating-ip delete "+address)
	require.Contains(t, refused(t, "floating-ip delete "+address), "no floating IP with the address or id")
	do(t, "instance delete one")
	do(t, "network delete web")
	require.NotContains(t, do(t, "network list"), "web")
}

func TestInstanceOnSeveralNetworks(t *testing.T) {
	newNetworkCloud(t)
	do(t, "network create -cidr 10.1.0.0/24 red")
	blue := do(t, "network create -cidr 10.2.0.0/24 blue -t {{.id}}")
	do(t, "security-group create web")
	do(t, "instance run -flavor 1 -image disk -network red -network "+blue+" -security-group web one")
	require.Regexp(t, `Addresses = blue=10\.2\.0\.\d+, red=10\.1\.0\.\d+\n`, do(t, "instance status one"))
	require.Contains(t, refused(t, "instance run -flavor 1 -image disk -network green two"),
		`no network with the id or name "green"`)
	require.Contains(t, refused(t, "instance run -flavor 1 -image disk two"), "-network")
	require.Contains(t, refused(t, "instance run -dry-run -flavor 1 -image disk two"), "-network")
	require.Contains(t, refused(t, "security-group delete web"), "in use")
}

func TestFailedNetworkIsRemoved(t *testing.T) {
	newNetworkCloud(t)
	require.Contains(t, refused(t, "network create -cidr 10.1.0.0/24 -cidr 10.1.0.0/25 web"), "overlap")
	require.Equal(t, "[]", do(t, "network list -json"))
	do(t, "network create -cidr 10.1.0.0/24 -router main a")
	require.Contains(t, refused(t, "network create -cidr 10.1.0.0/24 -router main b"), "overlap")
	require.Equal(t, "a", do(t, "network list -t {{range.}}{{.name}}{{end}}"))

	do(t, "network create -external -physical provider -cidr 192.0.2.0/24 outside")
	before := do(t, "port list -all-projects")
	require.Contains(t, refused(t, "network create -cidr 10.5.0.0/24 -cidr 192.0.2.0/24 -router new c"), "overlap")
	require.Equal(t, before, do(t, "port list -all-projects"), "the gateway of the new router is gone")
}

func TestSecurityGroups(t *testing.T) {
	newNetworkCloud(t)
	do(t, "security-group create -description x web")
	require.Contains(t, do(t, "security-group list"), "web      nothing")
	require.Contains(t, do(t, "security-group allow -protocol tcp -port 22 web"), "web lets in tcp 22 from 0.0.0.0/0")
	require.Contains(t, do(t, "security-group allow -protocol udp -port 8000-8099 -from 10.0.0.9 web"),
		"udp 8000-8099 from 10.0.0.9/32")
	require.Contains(t, do(t, "security-group allow -protocol icmp -from ::/0 web"), "ipv6-icmp from ::/0")
	for _, flags := range []string{"", "-protocol TCP ", "-protocol 17 ", "-from default ", "-to 10.0.0.0/8 "} {
		require.Contains(t, run(t, strings.Fields("security-group allow "+flags+"web")...).err, "or add -all")
	}
	require.Contains(t, do(t, "security-group allow -all -from default web"), "all from group default")
	require.Contains(t, refused(t, "security-group allow -all -from nobody web"),
		`no security group with the id or name`)
	require.Contains(t, do(t, "security-group allow -protocol tcp -port 22 web"), "web already lets in tcp 22")
	list := do(t, "security-group list")
	require.Contains(t, list, "tcp 22 from 0.0.0.0/0")
	require.Contains(t, list, "all from group default")
	do(t, "security-group delete web")
	require.NotContains(t, do(t, "security-group list"), "web")
}

func TestRuleWithAddressGroup(t *testing.T) {
	c := newNetworkCloud(t)
	web := structs.SecurityGroupID(do(t, "security-group create web -t {{.id}}"))
	offices := networks.AddressGroup{ID: "a1"}
	offices.Name = "offices"
	propose(t, networks.AddressGroupCreate, c.core, &networks.AddressGroupCreateRequest{
		Groups: []networks.AddressGroup{offices}})
	propose(t, networks.SecurityGroupRuleCreate, c.core, &networks.SecurityGroupRuleCreateRequest{
		Rules: []networks.SecurityGroupRule{{ID: "r", GroupID: web, IPVersion: 4, RemoteAddressGroupID: "a1"}}})
	require.Contains(t, do(t, "security-group list"), "all from address group offices, IPv4")
}

func TestPorts(t *testing.T) {
	c := newNetworkCloud(t)
	do(t, "network create -cidr 10.1.0.0/24 -router main web")
	do(t, "instance run -flavor 1 -image disk one")
	list := do(t, "port list")
	require.Regexp(t, `DOWN +web +10\.1\.0\.\d+ +[0-9a-f:]+ +one +h1`, list)
	require.Contains(t, list, "router ")
	id := do(t, "port list -instance one -t {{range.}}{{.id}}{{end}}")
	require.Contains(t, do(t, "port status "+id), "simulated: the fake driver connects ports to nothing")
	require.Contains(t, do(t, "port status "+id[:8]), id)

	c.core.HostCalls.PortWiring = func(structs.HostID, structs.PortID) (*networks.PortWiring, error) {
		return &networks.PortWiring{Known: true, Generation: 9, Device: "tap1", Bridge: "knb1", MTU: 1450}, nil
	}
	require.Regexp(t, `h1 +yes +tap1 +knb1 +1450 +-`, do(t, "port status "+id))
	c.core.HostCalls.PortWiring = func(structs.HostID, structs.PortID) (*networks.PortWiring, error) {
		return &networks.PortWiring{Known: true, Generation: 9, Failed: "no bridge br9"}, nil
	}
	require.Contains(t, do(t, "port status "+id), "Problem: h1 cannot connect the port: no bridge br9\nWhat to do: ")
	require.Contains(t, refused(t, "port status none"), `no port with the id or name "none"`)
	routers := run(t, "port", "list", "-t",
		`{{range .}}{{if eq .device_owner "network:router_interface"}}{{.id}}{{end}}{{end}}`)
	router := strings.TrimSpace(routers.out)
	require.Contains(t, do(t, "port status "+router), "Every host of the network has this port.")
}

func TestHostNetworks(t *testing.T) {
	c := newNetworkCloud(t)
	c.core.AddHost("h2")
	require.Regexp(t, `h1 .* vlan +-\n.*h2 .* all`, do(t, "host status"))
	status := do(t, "host status h1")
	require.Contains(t, status, "Physical networks = provider\nLacks networks    = vlan: no module\n")
	require.Contains(t, do(t, "host status h2"), "Lacks networks    = all: the host has no network agent\n")
}

func TestFloatingIPWithSeveralPorts(t *testing.T) {
	newNetworkCloud(t)
	do(t, "network create -external -physical provider -cidr 192.0.2.0/24 outside")
	do(t, "network create -cidr 10.1.0.0/24 -router main red")
	do(t, "network create -cidr 10.2.0.0/24 -router main blue")
	do(t, "instance run -flavor 1 -image disk -network red -network blue one")
	message := refused(t, "floating-ip create -instance one")
	for _, want := range []string{"-interface", "red  10.1.0.", "blue  10.2.0."} {
		require.Contains(t, message, want)
	}
	require.Equal(t, "[]", do(t, "floating-ip list -json"))

	address := do(t, "floating-ip create -instance one -interface red -t {{.address}}")
	port := do(t, "floating-ip list -t {{range.}}{{.port_id}}{{end}}")
	attach := "floating-ip attach " + address + " one"
	require.Contains(t, refused(t, attach), port)
	require.Contains(t, refused(t, attach+" -interface green"), `no interface "green"`)
	require.Contains(t, do(t, attach+" -interface blue"), "(10.2.0.")
	require.Contains(t, do(t, attach+" -interface "+port), "(10.1.0.")
}

func TestAllowFindsRuleWithoutPrefix(t *testing.T) {
	c := newNetworkCloud(t)
	web := structs.SecurityGroupID(do(t, "security-group create web -t {{.id}}"))
	propose(t, networks.SecurityGroupRuleCreate, c.core, &networks.SecurityGroupRuleCreateRequest{
		Rules: []networks.SecurityGroupRule{{ID: "r", GroupID: web, IPVersion: 4, Protocol: "tcp"},
			{ID: "replies", GroupID: web, IPVersion: 4, Protocol: "icmp", PortMin: new(0)}}})
	require.Equal(t, "r", do(t, "security-group allow -all -protocol tcp web -t {{.id}}"))
	for _, other := range []string{"-all -from ::/0", "-all -from 10.0.0.0/8", "-all -from web", "-port 22",
		"-protocol icmp"} {
		require.NotContains(t, do(t, "security-group allow -protocol tcp web "+other), "already")
	}
}

func TestPortsOfAnotherProject(t *testing.T) {
	c := newNetworkCloud(t)
	do(t, "network create -cidr 10.1.0.0/24 web")
	id := do(t, "instance run -flavor 1 -image disk one -t {{.id}}")
	c.switchProject("other")
	require.Regexp(t, ` web .* one `, do(t, "port list -instance "+id))
}

func TestNetworkMistakes(t *testing.T) {
	newNetworkCloud(t)
	for line, want := range map[string]string{
		"instance run -flavor 1 -image disk -network none -network web x": "-network none conflicts",
		"floating-ip create -interface web":                               "-interface needs -instance",
		"network create -cidr 10.3.0.0/24 -gateway 10.9.0.1 a":            "Warning: the gateway 10.9.0.1 is outside",
		"network create -cidr fd00:3::/80 b":                              "Warning: fd00:3::/80 is not a /64",
	} {
		require.Contains(t, run(t, strings.Fields(line)...).err, want)
	}
	require.Empty(t, run(t, "network", "create", "-cidr", "fd00:4::/64", "c").err)
}

func TestSharedSecurityGroupsAreListed(t *testing.T) {
	c := newNetworkCloud(t)
	id := do(t, "security-group create -t {{.id}} common")
	do(t, "security-group create private")
	do(t, "api -body "+saved(t, "body", []byte(`{"rbac_policy": {"object_type": "security_group", "object_id": "`+id+
		`", "action": "access_as_shared", "target_tenant": "other"}}`))+" POST /network/v2.0/rbac-policies")
	c.switchProject("other")
	list := do(t, "security-group list")
	require.Contains(t, list, "common")
	require.Contains(t, list, "default")
	require.NotContains(t, list, "private")
	require.Contains(t, do(t, "security-group list -all-projects"), "private")
}
