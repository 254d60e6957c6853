package ec2

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/ec2s"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/identity/api/awstest"
	"github.com/kilonova-cloud/kilonova/server/network"
)

// networked is a cloud with machines and an external network, whose hosts enforce egress modes.
type networked struct {
	machines
	external structs.NetworkID
}

func newNetworked(t *testing.T) networked {
	c := networked{machines: newMachines(t)}
	c.setHostFormat(fsm.FormatCurrent)
	c.external = neutron(c, c.admin, c.o.Network.Networks, networks.Network{External: true}).ID
	neutron(c, c.admin, c.o.Network.Subnets, subnetSpec(c.external, "198.51.100.0/24"))
	return c
}

func (c networked) setHostFormat(f fsm.Format) {
	c.Core.Write(func(tx *state.Txn) {
		for _, h := range slices.Collect(instances.Hosts(tx)) {
			upgraded := *h
			upgraded.Format = f
			instances.PutHost(tx, &upgraded)
		}
	})
}

// neutron creates a resource as the Network API does.
func neutron[ID ~string, T, S any](c networked, u awstest.User, in network.Collection[ID, T, S], spec S) *T {
	c.t.Helper()
	made, err := in.Create(c.t.Context(), u.Caller, []network.Creation[S]{{Spec: spec}})
	require.NoError(c.t, err)
	return made[0]
}

func subnetSpec(n structs.NetworkID, cidr string) network.SubnetSpec {
	return network.SubnetSpec{Subnet: networks.Subnet{NetworkID: n, CIDR: netip.MustParsePrefix(cidr)},
		AutoGateway: true,
		AutoPools:   true}
}

// neutronSubnet connects a new network of the member to a router.
func (c networked) neutronSubnet(router structs.RouterID, cidr string) *networks.Subnet {
	n := neutron(c, c.member, c.o.Network.Networks, networks.Network{})
	s := neutron(c, c.member, c.o.Network.Subnets, subnetSpec(n.ID, cidr))
	_, err := c.o.Network.AddInterface(c.t.Context(), c.member.Caller, router, s.ID, "")
	require.NoError(c.t, err)
	return s
}

// do and no are ok and refused for the member.
func (c networked) do(action string, pairs ...string) reply {
	c.t.Helper()
	return c.ok(c.member, action, pairs...)
}

func (c networked) no(code, action string, pairs ...string) {
	c.t.Helper()
	c.refused(code, c.member, action, pairs...)
}

// stack is a VPC with an internet gateway, a public subnet with a table of its own, and a private one.
type stack struct{ vpc, igw, public, private, table, association string }

func (c networked) newStack() (s stack) {
	s.vpc = c.do("CreateVpc", "CidrBlock", "10.0.0.0/16").first("vpcId")
	s.igw = c.do("CreateInternetGateway").first("internetGatewayId")
	c.do("AttachInternetGateway", "InternetGatewayId", s.igw, "VpcId", s.vpc)
	s.public = c.do("CreateSubnet", "VpcId", s.vpc, "CidrBlock", "10.0.1.0/24").first("subnetId")
	s.private = c.do("CreateSubnet", "VpcId", s.vpc, "CidrBlock", "10.0.2.0/24").first("subnetId")
	s.table = c.do("CreateRouteTable", "VpcId", s.vpc).first("routeTableId")
	c.do("CreateRoute", "RouteTableId", s.table, "DestinationCidrBlock", "0.0.0.0/0", "GatewayId", s.igw)
	s.association = c.do("AssociateRouteTable", "RouteTableId", s.table, "SubnetId", s.public).first("associationId")
	return s
}

func (c networked) mainTable(vpc string) string {
	return c.do("DescribeRouteTables", "Filter.1.Name", "vpc-id", "Filter.1.Value.1", vpc, "Filter.2.Name",
		"association.main", "Filter.2.Value.1", "true").first("routeTableId")
}

// entity returns what the member has under an id.
func entity[T any](c networked, k *kind[T], id string) *T {
	c.t.Helper()
	v, err := k.find(&call{Options: &c.o, project: c.member.Project, snapshot: c.Core.Stale()}, id)
	require.NoError(c.t, err)
	return v
}

// hostRouter returns a VPC's router as its gateway host gets it.
func (c networked) hostRouter(vpc string) *networks.HostRouter {
	router, h := entity(c, vpcs, vpc), instances.HostByName(c.Core.Stale(), "host-a")
	_, err := networks.RouterGatewayHost.Propose(c.t.Context(), c.Core,
		&networks.RouterGatewayHostRequest{ID: router.ID,
			HostID: h.ID, Generation: router.GatewayGeneration})
	require.NoError(c.t, err)
	cursor := networks.NewViewCache().Open(c.Core.Stale(),
		networks.WatchRequest{HostSession: networks.HostSession{HostID: h.ID}}, func(bool) {})
	defer cursor.Close()
	routers := cursor.Next(c.Core.Stale()).Routers
	return &routers[slices.IndexFunc(routers, func(r networks.HostRouter) bool { return r.ID == router.ID })]
}

// wantEgress requires the restrictions that hosts get, such as "10.0.1.0/24 none".
func (c networked) wantEgress(vpc string, want ...string) {
	c.t.Helper()
	var got []string
	for _, e := range c.hostRouter(vpc).Egress {
		got = append(got, strings.TrimSpace(fmt.Sprint(e.Subnet, " ", e.Mode, " ", addressText(e.Address))))
	}
	require.ElementsMatch(c.t, want, got)
}

func rows[T any](c networked, table string) []*T {
	return slices.Collect(state.From[T](c.Core.Stale(), table, ""))
}

// wantNoNetworks requires that the member has nothing but a default group, and that no record of a network is left.
func (c networked) wantNoNetworks() {
	c.t.Helper()
	for name, used := range networks.QuotaUsage(c.Core.Stale(), c.member.Project) {
		require.LessOrEqual(c.t, used, map[string]int64{networks.QuotaGroup: 1, networks.QuotaRule: 4}[name], name)
	}
	for _, left := range []any{rows[ec2s.VPC](c, "ec2_vpcs"), rows[ec2s.Subnet](c, "ec2_subnets"),
		rows[ec2s.Gateway](c, "ec2_internet_gateways"), rows[ec2s.RouteTable](c, "ec2_route_tables"),
		rows[ec2s.NAT](c, "ec2_nat_gateways"), rows[ec2s.Group](c, "ec2_security_groups"),
		rows[ec2s.FirstPort](c, "ec2_first_ports"), rows[ec2s.PublicAddress](c, "ec2_public_addresses"),
		rows[ec2s.DHCPOptions](c, "ec2_dhcp_options"), rows[ec2s.Tags](c, "ec2_tags")} {
		require.Empty(c.t, left)
	}
}

func TestSubnetsOfAVPC(t *testing.T) {
	c := newNetworked(t)
	c.no("InvalidVpc.Range", "CreateVpc", "CidrBlock", "10.0.0.0/8")
	c.no("InvalidParameterValue", "CreateVpc", "CidrBlock", "fd00::/56")
	c.no("DryRunOperation", "CreateVpc", "CidrBlock", "10.0.0.0/16", "DryRun", "true")
	s := c.newStack()
	for cidr, code := range map[string]string{"10.1.0.0/24": "InvalidSubnet.Range",
		"10.0.3.0/29": "InvalidSubnet.Range",
		"10.0.0.0/22": "InvalidSubnet.Conflict", "10.0.3.0": "InvalidParameterValue"} {
		c.no(code, "CreateSubnet", "VpcId", s.vpc, "CidrBlock", cidr)
	}
	c.no("InvalidParameterValue", "CreateSubnet", "VpcId", s.vpc, "CidrBlock", "10.0.3.0/24", "AvailabilityZone", "x")
	c.no("UnsupportedOperation", "ModifyVpcAttribute", "VpcId", s.vpc, "EnableDnsSupport.Value", "false")
	c.no("UnsupportedOperation", "ModifySubnetAttribute", "SubnetId", s.public, "EnableDns64.Value", "true")

	stored := entity(c, subnets, s.public)
	require.Equal(t, "10.0.1.1", stored.Gateway.String())
	require.Equal(t, "10.0.1.2", ec2s.PrimaryAddress(networks.GetPort(c.Core.Stale(),
		networks.ServicePortID(stored.NetworkID))).String())
	require.Equal(t, "251", c.do("DescribeSubnets", "SubnetId.1", s.public).first("availableIpAddressCount"))
	c.no("InvalidParameterValue", "CreateNetworkInterface", "SubnetId", s.public, "PrivateIpAddress", "10.0.1.3")
	eni := c.do("CreateNetworkInterface", "SubnetId", s.public)
	require.Equal(t, "10.0.1.4", eni.first("privateIpAddress"))
	c.do("CreateTags", "ResourceId.1", s.public, "ResourceId.2", s.vpc, "ResourceId.3", s.table, "Tag.1.Key", "Name",
		"Tag.1.Value", "web")
	require.Equal(t, "web", networks.GetNetwork(c.Core.Stale(), stored.NetworkID).Name)

	for _, step := range [][]string{{"DeleteVpc", "VpcId", s.vpc}, {"DeleteSubnet", "SubnetId", s.public},
		{"DeleteInternetGateway", "InternetGatewayId", s.igw}, {"DeleteRouteTable", "RouteTableId", s.table},
		{"DeleteRouteTable", "RouteTableId", c.mainTable(s.vpc)}} {
		message := c.refused("DependencyViolation", c.member, step[0], step[1:]...).first("Message")
		require.NotRegexp(t, `(?i)router|[0-9a-f]{8}-`, message, "it speaks of the Network API")
	}
	c.do("DeleteNetworkInterface", "NetworkInterfaceId", eni.first("networkInterfaceId"))
	c.do("DeleteSubnet", "SubnetId", s.public)
	c.do("DeleteSubnet", "SubnetId", s.private)
	require.Len(t, entity(c, vpcs, s.vpc).Egress, 1, "only that of the main table")
	c.do("DeleteRouteTable", "RouteTableId", s.table)
	c.do("DetachInternetGateway", "InternetGatewayId", s.igw, "VpcId", s.vpc)
	c.do("DeleteInternetGateway", "InternetGatewayId", s.igw)
	c.do("DeleteVpc", "VpcId", s.vpc)
	c.wantNoNetworks()
}

func TestConcurrentSubnetsDoNotOverlap(t *testing.T) {
	c := newNetworked(t)
	vpc := c.do("CreateVpc", "CidrBlock", "10.0.0.0/16").first("vpcId")
	var requests sync.WaitGroup
	codes := make([]string, 8)
	for i := range codes {
		requests.Go(func() {
			codes[i] = c.send(c.signed(c.member, "ec2", "CreateSubnet", "VpcId", vpc, "CidrBlock",
				fmt.Sprintf("10.0.%d.0/24", i/2))).first("Code")
			c.do("DescribeVpcs", "Filter.1.Name", "isDefault", "Filter.1.Value.1", "true")
		})
	}
	requests.Wait()
	require.ElementsMatch(t, slices.Repeat([]string{"", "InvalidSubnet.Conflict"}, 4), codes)
	require.Len(t, rows[ec2s.VPC](c, "ec2_vpcs"), 2)
	require.Len(t, rows[networks.Network](c, "networks"), 6, "four, the default one and the external one")
}

func TestDefaultVPC(t *testing.T) {
	c := newNetworked(t)
	isDefault := []string{"Filter.1.Name", "isDefault", "Filter.1.Value.1", "true"}
	own := c.do("CreateVpc", "CidrBlock", "10.0.0.0/16")
	require.Equal(t, "false", own.first("isDefault"))
	before := c.Core.Stale()
	require.Empty(t, c.ok(c.User("reader", c.member.Project), "DescribeVpcs", isDefault...).all("vpcId"))
	require.Len(t, slices.Collect(networks.Routers(c.Core.Stale())), len(slices.Collect(networks.Routers(before))))

	instance := c.do("DescribeInstances", "InstanceId.1", c.running())
	vpc := c.do("DescribeVpcs", isDefault...)
	require.Equal(t, []string{instance.first("vpcId")}, vpc.all("vpcId"))
	require.Equal(t, "172.31.0.0/16", vpc.first("cidrBlock"))
	require.Equal(t, "172.31.0.4", instance.first("privateIpAddress"))
	require.Contains(t, instance.all("groupName"), "default")
	require.Regexp(t, `^198\.51\.100\.`, instance.first("ipAddress"))
	require.Equal(t, instance.first("ipAddress"), instance.first("dnsName"))
	c.wantEgress(vpc.first("vpcId"), "172.31.0.0/20 floating")
	c.no("DefaultVpcAlreadyExists", "CreateDefaultVpc")
	require.Equal(t, vpc.first("vpcId"),
		c.do("DescribeAccountAttributes", "AttributeName.1", "default-vpc").first("attributeValue"))
}

func TestNewProjectsListTheDefaultVPC(t *testing.T) {
	c := newNetworked(t)
	for _, line := range []string{"DescribeVpcs", "DescribeSubnets", "DescribeSecurityGroups", "DescribeRouteTables",
		"DescribeInternetGateways", "DescribeNetworkAcls", "DescribeAccountAttributes",
		"DescribeSecurityGroups GroupName.1 default",
		"DescribeSecurityGroups Filter.1.Name group-name Filter.1.Value.1 default"} {
		words := strings.Fields(line)
		require.Regexp(t, `>vpc-[0-9a-f]{17}<`, c.ok(c.User("member", ""), words[0], words[1:]...).body, line)
	}
	before := c.Core.Stale().Index()
	c.do("DescribeVpcs", "Filter.1.Name", "tag:Name", "Filter.1.Value.1", "mine")
	require.Equal(t, before, c.Core.Stale().Index(), "a search for another VPC makes none")
	own := c.do("CreateVpc", "CidrBlock", "10.0.0.0/16").all("vpcId")
	require.Equal(t, own, c.do("DescribeVpcs").all("vpcId"))

	owner, guest := c.User("member", ""), c.User("member", "")
	n := neutron(c, owner, c.o.Network.Networks, networks.Network{})
	require.Empty(t, c.ok(owner, "DescribeVpcs").all("vpcId"), "a network counts before it has a subnet")
	neutron(c, owner, c.o.Network.Shares,
		networks.Share{Type: "network", ObjectID: string(n.ID), Action: networks.AccessShared, Target: guest.Project})
	require.NotEmpty(t, c.ok(guest, "DescribeVpcs").all("vpcId"), "a member's share does not count")

	neutron(c, c.User("admin", ""), c.o.Network.Networks, networks.Network{Shared: true})
	require.Empty(t, c.ok(c.User("member", ""), "DescribeVpcs").all("vpcId"), "its instances use the shared network")
}

func TestNetworkAPIsResourcesAppear(t *testing.T) {
	c := newNetworked(t)
	router := neutron(c, c.member, c.o.Network.Routers,
		networks.RouterSpec{Router: networks.Router{ExternalID: c.external}})
	s, vpc := c.neutronSubnet(router.ID, "10.7.1.0/24"), shortID("vpc", router.ID)
	port := neutron(c, c.member, c.o.Network.Ports, networks.PortSpec{Port: networks.Port{NetworkID: s.NetworkID},
		AutoAddresses: true, DefaultGroup: true})
	f := neutron(c, c.member, c.o.Network.FloatingIPs, networks.FloatingIPSpec{
		FloatingIP: networks.FloatingIP{NetworkID: c.external, PortID: port.ID}})

	shown := c.do("DescribeVpcs")
	require.Equal(t, []string{vpc, "10.7.0.0/16", "true"},
		[]string{shown.first("vpcId"), shown.first("cidrBlock"), shown.first("isDefault")})
	require.Equal(t, []string{"true"}, c.do("DescribeSubnets").all("defaultForAz"))
	require.Equal(t, []string{shortID("subnet", s.ID)}, c.do("DescribeNetworkInterfaces").all("subnetId"))
	require.Equal(t, []string{f.Address.String()}, c.do("DescribeAddresses").all("publicIp"))
	require.Equal(t, []string{vpc}, c.do("DescribeSecurityGroups", "GroupName.1", "default").all("vpcId"))
	require.Len(t, c.do("DescribeSecurityGroupRules").all("securityGroupRuleId"), 3, "one for the group's members")
	igw, main := c.do("DescribeInternetGateways").first("internetGatewayId"), c.mainTable(vpc)
	require.Equal(t, []string{"local", igw}, c.do("DescribeRouteTables").all("gatewayId"))

	// Records change neither the ids nor what the router does.
	c.do("CreateTags", "ResourceId.1", igw, "ResourceId.2", main, "Tag.1.Key", "k")
	require.ElementsMatch(t, []string{igw, main}, c.do("DescribeTags").all("resourceId"))
	require.Equal(t, shortID("subnet", s.ID), c.do("DescribeInstances", "InstanceId.1", c.running()).first("subnetId"))
	require.Empty(t, entity(c, vpcs, vpc).Egress)
	neutron(c, c.member, c.o.Network.Routers, networks.RouterSpec{})
	require.Equal(t, "true", c.do("DescribeVpcs", "VpcId.1", vpc).first("isDefault"))

	// A host that would ignore the route table is not left to do so.
	everywhere := []string{"RouteTableId", main, "DestinationCidrBlock", "0.0.0.0/0"}
	c.setHostFormat(fsm.FormatAWS - 1)
	c.no("UnsupportedOperation", "DeleteRoute", everywhere...)
	c.setHostFormat(fsm.FormatAWS)
	c.do("DeleteRoute", everywhere...)
	c.wantEgress(vpc, "10.7.1.0/24 none")
	require.Empty(t, c.hostRouter(vpc).FloatingIPs)
}

// everything makes one resource of each kind, with tags, and returns their ids by prefix.
func (c networked) everything() map[string]string {
	s := c.newStack()
	ids := map[string]string{"vpc": s.vpc, "igw": s.igw, "subnet": s.public, "rtb": s.table,
		"eipalloc": c.do("AllocateAddress").first("allocationId"),
		"eni":      c.do("CreateNetworkInterface", "SubnetId", s.private).first("networkInterfaceId"),
		"sg": c.do("CreateSecurityGroup", "VpcId", s.vpc, "GroupName", "g", "GroupDescription",
			"d").first("groupId")}
	ids["nat"] = c.do("CreateNatGateway", "SubnetId", s.public, "AllocationId", ids["eipalloc"]).first("natGatewayId")
	ids["sgr"] = c.do("AuthorizeSecurityGroupIngress", "GroupId", ids["sg"], "IpProtocol", "tcp", "FromPort", "0",
		"ToPort", "9").first("securityGroupRuleId")
	ids["dopt"] = c.do("CreateDhcpOptions", "DhcpConfiguration.1.Key", "domain-name", "DhcpConfiguration.1.Value.1",
		"a.example").first("dhcpOptionsId")
	c.do("AssociateDhcpOptions", "DhcpOptionsId", ids["dopt"], "VpcId", s.vpc)
	for _, id := range ids {
		c.do("CreateTags", "ResourceId.1", id, "Tag.1.Key", "Name", "Tag.1.Value", "n")
	}
	ids["rtbassoc"] = s.association
	return ids
}

func TestNetworkAPIDeletesWhatEC2Made(t *testing.T) {
	c := newNetworked(t)
	ids := c.everything()
	ctx, caller, n, r := t.Context(), c.member.Caller, c.o.Network, c.Core.Stale()
	router := entity(c, vpcs, ids["vpc"])
	c.do("ReplaceRoute", "RouteTableId", ids["rtb"], "DestinationCidrBlock", "0.0.0.0/0", "NatGatewayId", ids["nat"])
	require.NotContains(t, c.do("DescribeRouteTables").all("state"), "blackhole")
	for f := range networks.FloatingIPs(r) {
		require.NoError(t, n.FloatingIPs.Delete(ctx, caller, f.ID, nil))
	}
	require.Equal(t, "failed", c.do("DescribeNatGateways").first("state"))
	require.Contains(t, c.do("DescribeRouteTables").all("state"), "blackhole")
	for p := range networks.ProjectPorts(r, c.member.Project) {
		if !p.Managed() {
			require.NoError(t, n.Ports.Delete(ctx, caller, p.ID, nil))
		}
	}
	for s := range networks.ProjectSubnets(r, c.member.Project) {
		_, err := n.RemoveInterface(ctx, caller, router.ID, s.ID, "")
		require.NoError(t, cmp.Or(err, n.Networks.Delete(ctx, caller, s.NetworkID, nil)))
	}
	require.NoError(t, n.Routers.Delete(ctx, caller, router.ID, nil))
	require.NoError(t, n.SecurityGroups.Delete(ctx, caller, entity(c, groups, ids["sg"]).ID, nil))
	c.do("DeleteInternetGateway", "InternetGatewayId", ids["igw"]) // these two are EC2's alone
	c.do("DeleteDhcpOptions", "DhcpOptionsId", ids["dopt"])
	c.wantNoNetworks()
}

func TestNetworksGoWithTheirProject(t *testing.T) {
	c := newNetworked(t)
	c.everything()
	c.purgeProject()
	c.wantNoNetworks()
}

func TestOtherProjectsGetNoNetworks(t *testing.T) {
	c := newNetworked(t)
	ids := c.everything()
	for _, other := range []awstest.User{c.User("member", ""), c.admin} {
		for name, a := range actions {
			if a.writes || !strings.HasPrefix(name, "Describe") {
				continue
			}
			body := c.send(c.signed(other, "ec2", name)).body
			for _, id := range ids {
				require.NotContains(t, body, id, name)
			}
		}
		own := map[string]string{"vpc": c.ok(other, "CreateVpc", "CidrBlock", "10.0.0.0/16").first("vpcId")}
		own["subnet"] = c.ok(other, "CreateSubnet", "VpcId", own["vpc"], "CidrBlock", "10.0.0.0/24").first("subnetId")
		own["rtb"] = c.ok(other, "CreateRouteTable", "VpcId", own["vpc"]).first("routeTableId")
		own["sg"] = c.ok(other, "CreateSecurityGroup", "VpcId", own["vpc"], "GroupName", "g", "GroupDescription",
			"d").first("groupId")
		own["eipalloc"] = c.ok(other, "AllocateAddress").first("allocationId")
		for line := range strings.Lines(foreignRequests) {
			words := strings.Fields(line)
			for i, word := range words {
				words[i] = cmp.Or(ids[strings.TrimPrefix(word, "@")], word)
				if prefix, ok := strings.CutPrefix(word, "own:"); ok {
					words[i] = own[prefix]
				}
			}
			before := c.Core.Stale().Index()
			require.Contains(t, c.send(c.signed(other, "ec2", words[0], words[1:]...)).first("Code"), "NotFound", line)
			require.Equal(t, before, c.Core.Stale().Index(), line)
		}
	}
}

// foreignRequests name a resource of another project with @, and perhaps one of their own.
const foreignRequests = `DeleteVpc VpcId @vpc
	ModifyVpcAttribute VpcId @vpc EnableDnsHostnames.Value true
	DescribeVpcAttribute VpcId @vpc Attribute enableDnsSupport
	AssociateVpcCidrBlock VpcId @vpc CidrBlock 10.1.0.0/16
	CreateSubnet VpcId @vpc CidrBlock 10.0.9.0/24
	DeleteSubnet SubnetId @subnet
	ModifySubnetAttribute SubnetId @subnet MapPublicIpOnLaunch.Value true
	AssociateSubnetCidrBlock SubnetId @subnet Ipv6CidrBlock fd00::/64
	AttachInternetGateway InternetGatewayId @igw VpcId own:vpc
	DetachInternetGateway InternetGatewayId @igw VpcId @vpc
	DeleteInternetGateway InternetGatewayId @igw
	CreateRouteTable VpcId @vpc
	DeleteRouteTable RouteTableId @rtb
	DeleteRoute RouteTableId @rtb DestinationCidrBlock 0.0.0.0/0
	CreateRoute RouteTableId own:rtb DestinationCidrBlock 0.0.0.0/0 NatGatewayId @nat
	CreateRoute RouteTableId own:rtb DestinationCidrBlock 0.0.0.0/0 GatewayId @igw
	CreateRoute RouteTableId own:rtb DestinationCidrBlock 0.0.0.0/0 NetworkInterfaceId @eni
	AssociateRouteTable RouteTableId own:rtb SubnetId @subnet
	DisassociateRouteTable AssociationId @rtbassoc
	ReplaceRouteTableAssociation AssociationId @rtbassoc RouteTableId own:rtb
	CreateNatGateway SubnetId own:subnet AllocationId @eipalloc
	DeleteNatGateway NatGatewayId @nat
	ReleaseAddress AllocationId @eipalloc
	AssociateAddress AllocationId own:eipalloc NetworkInterfaceId @eni
	CreateSecurityGroup VpcId @vpc GroupName h GroupDescription d
	DeleteSecurityGroup GroupId @sg
	AuthorizeSecurityGroupIngress GroupId @sg IpProtocol -1
	AuthorizeSecurityGroupEgress GroupId own:sg IpPermissions.1.IpProtocol -1 IpPermissions.1.Groups.1.GroupId @sg
	RevokeSecurityGroupIngress GroupId own:sg SecurityGroupRuleId.1 @sgr
	CreateNetworkInterface SubnetId @subnet
	CreateNetworkInterface SubnetId own:subnet SecurityGroupId.1 @sg
	DeleteNetworkInterface NetworkInterfaceId @eni
	ModifyNetworkInterfaceAttribute NetworkInterfaceId @eni SourceDestCheck.Value false
	AssignPrivateIpAddresses NetworkInterfaceId @eni SecondaryPrivateIpAddressCount 1
	AssociateDhcpOptions DhcpOptionsId @dopt VpcId own:vpc
	DeleteDhcpOptions DhcpOptionsId @dopt
	CreateTags ResourceId.1 @rtb Tag.1.Key k`

func TestDHCPOptionsReachSubnets(t *testing.T) {
	c := newNetworked(t)
	s := c.newStack()
	option := func(key, value string) []string {
		return []string{"DhcpConfiguration.1.Key", key, "DhcpConfiguration.1.Value.1", value}
	}
	c.no("UnsupportedOperation", "CreateDhcpOptions", option("ipv6-address-preferred-lease-time", "200")...)
	c.no("InvalidParameterValue", "CreateDhcpOptions", option("ntp-servers", "pool.example")...)
	id := c.do("CreateDhcpOptions", append(option("domain-name-servers", "AmazonProvidedDNS, 10.9.9.9"),
		"DhcpConfiguration.2.Key", "ntp-servers", "DhcpConfiguration.2.Value.1", "10.0.0.7")...).first("dhcpOptionsId")
	c.do("AssociateDhcpOptions", "DhcpOptionsId", id, "VpcId", s.vpc)
	later := c.do("CreateSubnet", "VpcId", s.vpc, "CidrBlock", "10.0.3.0/24").first("subnetId")
	for subnet, want := range map[string]string{s.public: "[10.0.1.2 10.9.9.9]", later: "[10.0.3.2 10.9.9.9]"} {
		require.Equal(t, want, fmt.Sprint(entity(c, subnets, subnet).NameServers))
		require.Equal(t, "[{ntp-server 10.0.0.7 4}]", fmt.Sprint(entity(c, subnets, subnet).DHCPOptions))
	}
	c.no("DependencyViolation", "DeleteDhcpOptions", "DhcpOptionsId", id)
	c.do("AssociateDhcpOptions", "DhcpOptionsId", "default", "VpcId", s.vpc)
	require.Empty(t, entity(c, subnets, later).NameServers)
	require.Empty(t, entity(c, subnets, later).DHCPOptions)
}

// TestSubnetOnARouterOfAnotherProject has an administrator give the port with the gateway address to the router.
func TestSubnetOnARouterOfAnotherProject(t *testing.T) {
	c := newNetworked(t)
	vpc, other := c.do("CreateVpc", "CidrBlock", "10.0.0.0/16").first("vpcId"), c.User("member", "")
	n := neutron(c, other, c.o.Network.Networks, networks.Network{})
	s := neutron(c, other, c.o.Network.Subnets, subnetSpec(n.ID, "10.9.0.0/24"))
	p := neutron(c, other, c.o.Network.Ports, networks.PortSpec{Port: networks.Port{NetworkID: n.ID,
		FixedIPs: []networks.FixedIP{{SubnetID: s.ID, Address: s.Gateway}}}})
	_, err := c.o.Network.AddInterface(t.Context(), c.admin.Caller, entity(c, vpcs, vpc).ID, "", p.ID)
	require.NoError(t, err)

	c.do("AssociateDhcpOptions", "VpcId", vpc, "DhcpOptionsId", c.do("CreateDhcpOptions", "DhcpConfiguration.1.Key",
		"domain-name-servers", "DhcpConfiguration.1.Value.1", "192.0.2.53").first("dhcpOptionsId"))
	require.Empty(t, networks.GetSubnet(c.Core.Stale(), s.ID).NameServers)
	require.Empty(t, c.do("DescribeNetworkAcls").all("subnetId"))
	require.Empty(t, c.ok(other, "DescribeSubnets").all("vpcId"))
}

func TestGatewayWithoutAnAddressIsOnNoHost(t *testing.T) {
	c := newNetworked(t)
	bare := neutron(c, c.admin, c.o.Network.Networks, networks.Network{External: true}).ID
	router := neutron(c, c.member, c.o.Network.Routers, networks.RouterSpec{Router: networks.Router{ExternalID: bare}})
	c.neutronSubnet(router.ID, "10.0.0.0/24")
	neutron(c, c.admin, c.o.Network.Subnets, subnetSpec(bare, "10.0.0.0/16")) // it overlaps, and so gives no address
	gateway := c.hostRouter(vpcs.id(router)).External
	require.False(t, gateway.Here)
	require.Zero(t, gateway.Tunnel)

	neutron(c, c.admin, c.o.Network.Subnets, subnetSpec(bare, "203.0.113.0/24"))
	require.True(t, c.hostRouter(vpcs.id(router)).External.Here)
}
