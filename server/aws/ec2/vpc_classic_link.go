package ec2

import (
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/server/network"
)

// AWS has retired ClassicLink, but older clients ask for it whenever they read a VPC.

type classicLinkView struct {
	ID      string `xml:"vpcId"`
	Enabled bool   `xml:"classicLinkEnabled" filter:"is-classic-link-enabled"`
	tagged
}

type classicLinkList struct {
	VPCs []classicLinkView `xml:"vpcSet>item"`
	paged
}

func describeClassicLink(c *call, in *struct {
	listing
	VpcID []string
}) (out classicLinkList, err error) {
	out.VPCs, out.paged, err = describe(c, vpcs, in.VpcID, in.listing,
		func(c *call, v *networks.Router) classicLinkView {
			return classicLinkView{ID: vpcs.id(v), tagged: vpcs.tagsOf(c, v)}
		})
	return out, err
}

type classicDNSView struct {
	ID        string `xml:"vpcId"`
	Supported bool   `xml:"classicLinkDnsSupported"`
}

type classicDNSList struct {
	VPCs []classicDNSView `xml:"vpcs>item"`
	paged
}

func describeClassicDNS(c *call, in *struct {
	listing
	VpcIDs []string
}) (out classicDNSList, err error) {
	out.VPCs, out.paged, err = describe(c, vpcs, in.VpcIDs, in.listing,
		func(_ *call, v *networks.Router) classicDNSView { return classicDNSView{ID: vpcs.id(v)} })
	return out, err
}

func init() {
	const note = "It is off for each VPC."
	read("DescribeVpcClassicLink", network.Rule("get_router"), describeClassicLink).differs(note)
	read("DescribeVpcClassicLinkDnsSupport", network.Rule("get_router"), describeClassicDNS).differs(note)
}
