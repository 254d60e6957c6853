package ec2

import (
	"iter"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/ec2s"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/network"
)

func projectGateways(c *call) iter.Seq[*ec2s.Gateway] {
	return slices.Values(ec2s.Gateways(c.state(), c.project))
}

func gatewayUUID(g *ec2s.Gateway) string { return g.ID }

var gateways = &kind[ec2s.Gateway]{prefix: "igw", resourceType: "internet-gateway", errorName: "InternetGatewayID",
	table: "ec2_internet_gateways", tagRule: network.Rule("update_router"), uuid: gatewayUUID, all: projectGateways,
	lookup: among("igw", projectGateways, gatewayUUID), ofDefaultVPC: true,
	visible: func(c *call, g *ec2s.Gateway) bool { return g.ProjectID == c.project }}

type gatewayView struct {
	ID          string              `xml:"internetGatewayId" filter:"internet-gateway-id"`
	Owner       string              `xml:"ownerId" filter:"owner-id"`
	Attachments []gatewayAttachment `xml:"attachmentSet>item"`
	tagged
}

type gatewayAttachment struct {
	VPCID string `xml:"vpcId" filter:"attachment.vpc-id"`
	State string `xml:"state" filter:"attachment.state"`
}

func viewGateway(c *call, g *ec2s.Gateway) gatewayView {
	v := gatewayView{ID: gateways.id(g), Owner: c.account(), tagged: gateways.tagsOf(c, g)}
	if vpc := g.AttachedTo(c.state()); vpc != "" {
		v.Attachments = []gatewayAttachment{{shortID("vpc", vpc), "available"}}
	}
	return v
}

type createGatewayInput struct{ TagSpecification tagSpecifications }

func createGateway(c *call, in *createGatewayInput) ([]string, error) {
	g := ec2s.Gateway{ID: nomadlike.NewUUID(), ProjectID: c.project}
	if err := submit(c, ec2s.GatewayCreate, &ec2s.GatewayRequest{Gateway: g}); err != nil {
		return nil, err
	}
	return gateways.created(c, &g, in.TagSpecification)
}

type gatewayInput struct {
	InternetGatewayID, VpcID string `form:",required"`
}

func (in *gatewayInput) find(c *call) (*ec2s.Gateway, *networks.Router, error) {
	g, err := gateways.find(c, in.InternetGatewayID)
	if err != nil {
		return nil, nil, err
	}
	router, err := vpcs.find(c, in.VpcID)
	return g, router, err
}

// setGateway gives a router an external network, or none, and records that for an internet gateway.
func setGateway(c *call, command fsm.Command[ec2s.GatewayRequest, fsm.None], g ec2s.Gateway, vpc structs.RouterID,
	external structs.NetworkID) error {
	if err := updateIn(c, c.Network.Routers, vpc, func(s *networks.RouterSpec) { s.Router.ExternalID = external },
		"external_gateway_info"); err != nil {
		return err
	}
	g.VPCID = vpc
	return submit(c, command, &ec2s.GatewayRequest{Gateway: g, Now: c.now()})
}

func attachGateway(c *call, in *gatewayInput) (done, error) {
	g, router, err := in.find(c)
	switch {
	case err != nil:
		return done{}, err
	case g.AttachedTo(c.state()) != "":
		return done{}, refuse("Resource.AlreadyAssociated", "resource %s is already attached to network %s",
			in.InternetGatewayID, shortID("vpc", g.VPCID))
	case router.ExternalID != "":
		return done{}, invalid("Network %s already has an internet gateway attached", in.VpcID)
	}
	external, err := externalNetwork(c)
	if err != nil {
		return done{}, err
	}
	return result(setGateway(c, ec2s.GatewayAttach, *g, router.ID, external))
}

func detachGateway(c *call, in *gatewayInput) (done, error) {
	g, router, err := in.find(c)
	if err != nil {
		return done{}, err
	}
	if g.AttachedTo(c.state()) != router.ID {
		return done{}, refuse("Gateway.NotAttached", "resource %s is not attached to network %s", in.InternetGatewayID,
			in.VpcID)
	}
	return result(setGateway(c, ec2s.GatewayDetach, *g, router.ID, ""))
}

func deleteGateway(c *call, in *struct {
	InternetGatewayID string `form:",required"`
}) (done, error) {
	g, err := gateways.find(c, in.InternetGatewayID)
	if err != nil {
		return done{}, err
	}
	return result(submit(c, ec2s.GatewayDelete, &ec2s.GatewayRequest{Gateway: *g}))
}

func init() {
	kinds["igw"] = madeUp[ec2s.Gateway]{gateways, func(c *call, g *ec2s.Gateway) error {
		return changeVPC(c, ec2s.VPCChangeRequest{ID: g.VPCID})
	}}
	type one struct {
		Gateway gatewayView `xml:"internetGateway"`
	}
	type list struct {
		Gateways []gatewayView `xml:"internetGatewaySet>item"`
		paged
	}
	update := network.Rule("update_router")
	create("CreateInternetGateway", update, createGateway,
		shownAs[createGatewayInput](gateways, viewGateway, func(v gatewayView) one { return one{v} }))
	write("AttachInternetGateway", update, attachGateway).
		differs("Connects the router to the default external network.")
	write("DetachInternetGateway", update, detachGateway)
	write("DeleteInternetGateway", update, deleteGateway)
	read("DescribeInternetGateways", network.Rule("get_router"), func(c *call, in *struct {
		listing
		InternetGatewayID []string
	}) (out list, err error) {
		out.Gateways, out.paged, err = describe(c, gateways, in.InternetGatewayID, in.listing, viewGateway)
		return out, err
	})
}
