package ec2

import (
	"slices"
	"strconv"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/ec2s"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/server/network"
)

// acls has one network ACL for each VPC, with the digits of its id.
var acls = &kind[networks.Router]{prefix: "acl", resourceType: "network-acl", errorName: "NetworkAclID",
	table: "ec2_network_acls", tagRule: network.Rule("update_router"), uuid: routerUUID, all: projectRouters,
	lookup: among("acl", projectRouters, routerUUID), visible: ownRouter, ofDefaultVPC: true}

// lastRule is the number of the entry that denies the rest of IPv4. That for IPv6 follows it.
const lastRule = 32767

type aclView struct {
	ID           string           `xml:"networkAclId" filter:"network-acl-id"`
	VPCID        string           `xml:"vpcId" filter:"vpc-id"`
	Owner        string           `xml:"ownerId" filter:"owner-id"`
	Default      bool             `xml:"default" filter:"default"`
	Entries      []aclEntry       `xml:"entrySet>item" filter:"entry."`
	Associations []aclAssociation `xml:"associationSet>item" filter:"association."`
	tagged
}

type aclEntry struct {
	Number   int    `xml:"ruleNumber" filter:"rule-number"`
	Protocol string `xml:"protocol" filter:"protocol"`
	Action   string `xml:"ruleAction" filter:"rule-action"`
	Egress   bool   `xml:"egress" filter:"egress"`
	IPv4     string `xml:"cidrBlock,omitempty" filter:"cidr"`
	IPv6     string `xml:"ipv6CidrBlock,omitempty" filter:"ipv6-cidr"`
}

type aclAssociation struct {
	ID       string `xml:"networkAclAssociationId" filter:"association-id"`
	ACLID    string `xml:"networkAclId" filter:"network-acl-id"`
	SubnetID string `xml:"subnetId" filter:"subnet-id"`
}

func viewACLEntry(e ec2s.ACLEntry) aclEntry {
	if e.IPVersion == 4 {
		return aclEntry{e.Number, "-1", "allow", e.Egress, "0.0.0.0/0", ""}
	}
	return aclEntry{e.Number, "-1", "allow", e.Egress, "", "::/0"}
}

func viewACL(c *call, router *networks.Router) aclView {
	v := aclView{ID: acls.id(router), VPCID: vpcs.id(router), Owner: c.account(), Default: true,
		tagged: acls.tagsOf(c, router)}
	vpc := ec2s.GetVPC(c.state(), router.ID)
	entries := ec2s.ACLEntries(c.state(), vpc)
	slices.SortFunc(entries, func(a, b ec2s.ACLEntry) int { return a.Number - b.Number })
	for _, egress := range []bool{true, false} {
		for _, e := range entries {
			if e.Egress == egress {
				v.Entries = append(v.Entries, viewACLEntry(e))
			}
		}
		v.Entries = append(v.Entries, aclEntry{lastRule, "-1", "deny", egress, "0.0.0.0/0", ""})
		if ec2s.HasIPv6(c.state(), vpc) {
			v.Entries = append(v.Entries, aclEntry{lastRule + 1, "-1", "deny", egress, "", "::/0"})
		}
	}
	for _, s := range ec2s.Subnets(c.state(), router.ID) {
		if s.IPVersion() == 4 {
			v.Associations = append(v.Associations, aclAssociation{shortID("aclassoc", s.ID), v.ID, subnets.id(s)})
		}
	}
	return v
}

// entryName names an entry of a network ACL.
type entryName struct {
	NetworkAclID string `form:",required"`
	RuleNumber   int    `form:",required"`
	Egress       bool   `form:",required"`
}

func (in *entryName) change(c *call, r ec2s.ACLRequest) (done, error) {
	if in.RuleNumber < 1 || in.RuleNumber >= lastRule {
		return done{}, invalid("Invalid RuleNumber %d (want 1 to %d).", in.RuleNumber, lastRule-1)
	}
	router, err := acls.find(c, in.NetworkAclID)
	if err != nil {
		return done{}, err
	}
	r.VPCID, r.Now = router.ID, c.now()
	r.Entry.Number, r.Entry.Egress = in.RuleNumber, in.Egress
	return result(submit(c, ec2s.ACLChange, &r))
}

type entryInput struct {
	entryName
	Protocol, RuleAction     string `form:",required"`
	CidrBlock, Ipv6CidrBlock string
	// As in AWS, these mean nothing with the protocol -1.
	PortRange struct{ From, To int }
	Icmp      struct{ Type, Code int }
}

func (in *entryInput) set(c *call, replace bool) (done, error) {
	block, err := eitherCIDR("CidrBlock", in.CidrBlock, "Ipv6CidrBlock", in.Ipv6CidrBlock)
	if err != nil {
		return done{}, err
	}
	number, err := strconv.Atoi(in.Protocol)
	action := strings.ToLower(in.RuleAction)
	switch {
	case err != nil || number < anyProtocol || number > 255:
		return done{}, invalid("Invalid Protocol %q (want -1 to 255).", in.Protocol)
	case action != "allow" && action != "deny":
		return done{}, invalid("Invalid RuleAction %q (want allow or deny).", in.RuleAction)
	case action == "deny" || number != anyProtocol || block.Bits() != 0:
		return done{}, unsupported("An entry of a network ACL must allow the protocol -1 for 0.0.0.0/0 or ::/0. " +
			"Without one in each direction, no packet enters or leaves a subnet. Use security groups for finer rules.")
	}
	entry := ec2s.ACLEntry{IPVersion: 4}
	if block.Addr().Is6() {
		entry.IPVersion = 6
	}
	return in.change(c, ec2s.ACLRequest{Entry: entry, Add: true, Remove: replace})
}

func init() {
	kinds["acl"] = madeUp[networks.Router]{acls, func(c *call, v *networks.Router) error {
		return submit(c, ec2s.ACLChange, &ec2s.ACLRequest{VPCID: v.ID})
	}}
	update := network.Rule("update_router")
	const allowsAll = "An entry must allow all protocols and all addresses of an IP version."
	write("CreateNetworkAclEntry", update, func(c *call, in *entryInput) (done, error) { return in.set(c, false) }).
		differs(allowsAll)
	write("ReplaceNetworkAclEntry", update, func(c *call, in *entryInput) (done, error) { return in.set(c, true) }).
		differs(allowsAll)
	write("DeleteNetworkAclEntry", update,
		func(c *call, in *entryName) (done, error) { return in.change(c, ec2s.ACLRequest{Remove: true}) }).
		differs("Without an entry for one direction, the IP version is [closed in both](../aws.md#network-acls).")
	type list struct {
		ACLs []aclView `xml:"networkAclSet>item"`
		paged
	}
	read("DescribeNetworkAcls", network.Rule("get_router"), func(c *call, in *struct {
		listing
		NetworkAclID []string
	}) (out list, err error) {
		out.ACLs, out.paged, err = describe(c, acls, in.NetworkAclID, in.listing, viewACL)
		return out, err
	}).differs("Each VPC has exactly one.")
}
