package ec2

import (
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/ec2s"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/server/network"
)

// acls has one network ACL for each VPC, with the digits of its id. It has no tags, and so is not among the kinds.
var acls = &kind[networks.Router]{prefix: "acl", resourceType: "network-acl", errorName: "NetworkAclID",
	table: "routers", uuid: routerUUID, all: projectRouters, visible: ownRouter}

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

func viewACL(c *call, router *networks.Router) aclView {
	v := aclView{ID: acls.id(router), VPCID: vpcs.id(router), Owner: c.account(), Default: true}
	for _, egress := range []bool{true, false} {
		v.Entries = append(v.Entries, aclEntry{100, "-1", "allow", egress, "0.0.0.0/0", ""},
			aclEntry{32767, "-1", "deny", egress, "0.0.0.0/0", ""})
		if ec2s.HasIPv6(c.state(), ec2s.GetVPC(c.state(), router.ID)) {
			v.Entries = append(v.Entries, aclEntry{101, "-1", "allow", egress, "", "::/0"},
				aclEntry{32768, "-1", "deny", egress, "", "::/0"})
		}
	}
	for _, s := range ec2s.Subnets(c.state(), router.ID) {
		if s.IPVersion() == 4 {
			v.Associations = append(v.Associations, aclAssociation{shortID("aclassoc", s.ID), v.ID, subnets.id(s)})
		}
	}
	return v
}

func init() {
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
	}).differs("Each VPC has one, which allows all and cannot be changed.")
}
