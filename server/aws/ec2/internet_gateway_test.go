package ec2

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/ec2s"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
)

func TestGatewaysOfRoutersCountTowardsTheLimit(t *testing.T) {
	c := newNetworked(t)
	for range 200 {
		c.do("CreateInternetGateway")
	}
	router := neutron(c, c.member, c.o.Network.Routers,
		networks.RouterSpec{Router: networks.Router{ExternalID: c.external}})
	vpc, igw := vpcs.id(router), shortID("igw", ec2s.GatewayOf(c.Core.Stale(), router.ID).ID)
	c.no("InternetGatewayLimitExceeded", "DetachInternetGateway", "InternetGatewayId", igw, "VpcId", vpc)
	c.no("InternetGatewayLimitExceeded", "CreateTags", "ResourceId.1", igw, "Tag.1.Key", "k")
}

func TestAddressesComeFromTheDefaultExternalNetwork(t *testing.T) {
	c := newNetworked(t)
	chosen := neutron(c, c.admin, c.o.Network.Networks, networks.Network{External: true, IsDefault: true})
	neutron(c, c.admin, c.o.Network.Subnets, subnetSpec(chosen.ID, "203.0.113.0/24"))
	require.Contains(t, c.do("AllocateAddress").first("publicIp"), "203.0.113.")
}
