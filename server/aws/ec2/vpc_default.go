package ec2

import (
	"net/netip"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/ec2s"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/network"
)

// defaultVPC returns the project's default VPC, which it makes if there is none. A router that the Network API has
// made gets a record, and so stays the default when the project gets another one.
func defaultVPC(c *call) (*ec2s.VPC, error) {
	id, err := ec2s.DefaultVPC(c.state(), c.project), error(nil)
	if id == "" {
		id, err = makeDefaultVPC(c)
	} else if !ec2s.GetVPC(c.state(), id).Default && c.caller.Can(network.Rule("update_router"), c.caller.Own()) {
		err = changeVPC(c, ec2s.VPCChangeRequest{ID: id})
	}
	return ec2s.GetVPC(c.state(), id), err
}

// makeDefaultVPC makes a VPC with a public subnet in each zone. Without an external network it has no gateway.
func makeDefaultVPC(c *call) (structs.RouterID, error) {
	var spec networks.RouterSpec
	spec.Router.Name = "default-vpc"
	spec.Router.ExternalID, _ = externalNetwork(c)
	router, err := createIn(c, c.Network.Routers, spec)
	if err != nil {
		return "", err
	}
	if err := submit(c, ec2s.VPCCreate, &ec2s.VPCCreateRequest{Now: c.now(), VPC: ec2s.VPC{ID: router.ID,
		ProjectID: c.project, Default: true, DNSHostnames: true, Blocks: []netip.Prefix{ec2s.DefaultBlock},
		GroupID: networks.DefaultGroupID(c.project)}}); err != nil {
		return "", err
	}
	names := zoneNames(c)
	for _, zone := range names[:min(len(names), 16)] {
		if _, err := makeDefaultSubnet(c, ec2s.GetVPC(c.state(), router.ID), zone); err != nil {
			return "", err
		}
	}
	return router.ID, nil
}

// makeDefaultSubnet makes a subnet of the first free /20 of a VPC.
func makeDefaultSubnet(c *call, v *ec2s.VPC, zone string) (*networks.Subnet, error) {
	block, taken := ec2s.BlocksOf(c.state(), v)[0], ec2s.Subnets(c.state(), v.ID)
	for i := range 16 {
		first := block.Addr().As4()
		first[2] = byte(i << 4)
		cidr := netip.PrefixFrom(netip.AddrFrom4(first), 20)
		if ec2s.Covers(block, cidr) && !slices.ContainsFunc(taken,
			func(s *networks.Subnet) bool { return s.CIDR.Overlaps(cidr) }) {
			return addSubnet(c, v.ID, cidr, "default-"+zone, ec2s.Subnet{Zone: zone, Default: true, MapPublic: true})
		}
	}
	return nil, refuse("DefaultSubnetAlreadyExistsInAvailabilityZone", "The default VPC has no free /20 for a subnet.")
}

// defaultSubnets returns the subnets of the default VPC for instances that name none. If the Network API has made
// the router, its oldest subnet is one, and serves all zones that have no other.
func defaultSubnets(c *call, v *ec2s.VPC) (all []*networks.Subnet) {
	oldest := !v.Made
	for _, s := range ec2s.Subnets(c.state(), v.ID) {
		if s.IPVersion() == 6 {
			continue
		}
		if record := ec2s.SubnetOf(c.state(), s); record.Default || oldest && !record.Made {
			all = append(all, s)
		}
		oldest = false
	}
	return all
}

// defaultSubnet returns the default subnet of a zone, or of any for "", and makes what is missing for that.
func defaultSubnet(c *call, zone string) (*networks.Subnet, error) {
	v, err := defaultVPC(c)
	if err != nil {
		return nil, err
	}
	names, all := zoneNames(c), defaultSubnets(c, v)
	if zone != "" {
		if err := checkZone(c, zone); err != nil {
			return nil, err
		}
		names = []string{zone}
	}
	for _, name := range append(names, "") {
		for _, s := range all {
			if ec2s.SubnetOf(c.state(), s).Zone == name {
				return s, nil
			}
		}
	}
	return makeDefaultSubnet(c, v, append(names, "")[0])
}

// asksForDefault reports whether a filter selects the default VPC or its subnets.
func (l listing) asksForDefault() bool {
	return slices.ContainsFunc(l.Filter, func(f filter) bool {
		return slices.Contains([]string{"isDefault", "is-default", "default-for-az", "defaultForAz"}, f.Name) &&
			slices.Equal(f.Value, []string{"true"})
	})
}

// hasNetworks reports whether the project has a router, a network of its own, or one that an administrator shares.
// With a further network, its requests to Compute that name none would become ambiguous, or get that one.
func hasNetworks(c *call) bool {
	for range networks.ProjectNetworks(c.state(), c.project) {
		return true
	}
	for n := range networks.NetworkSharing.To(c.state(), c.project) {
		if !networks.Unsolicited(c.state(), n, c.project) {
			return true
		}
	}
	return len(vpcs.list(c)) > 0
}

var errNotShown = structs.Errorf(structs.KindNotFound, "The answer has no part of the default VPC.")

// provideDefaultVPC makes the default VPC for a read, because AWS's tools take it for granted. It costs quota and a
// public address, so the request must have asked for it or the project must be new, and shows must report that
// the answer then has a part of it. If it cannot be made, the caller gets the answer without it.
func provideDefaultVPC(c *call, asked bool, shows func() bool) error {
	if c.dryRun || ec2s.DefaultVPC(c.state(), c.project) != "" || (!asked && hasNetworks(c)) ||
		!c.caller.Can(network.Rule("create_router"), c.caller.Own()) {
		return nil
	}
	err := c.atomically(func() error {
		if _, err := defaultVPC(c); err != nil {
			return err
		}
		if err := c.Network.EnsureDefaultGroup(c.ctx, c.caller); err != nil {
			return err
		}
		if !shows() {
			return errNotShown
		}
		return nil
	})
	if structs.Transient(err) {
		return err
	}
	return nil
}

func createDefaultVPC(c *call, _ *struct{}) ([]string, error) {
	if ec2s.DefaultVPC(c.state(), c.project) != "" {
		return nil, refuse("DefaultVpcAlreadyExists", "A Default VPC already exists for this account in this region.")
	}
	id, err := makeDefaultVPC(c)
	return []string{shortID("vpc", id)}, err
}

type defaultSubnetInput struct {
	AvailabilityZone, AvailabilityZoneID string
	Ipv6Native                           bool `only:"false"`
}

func createDefaultSubnet(c *call, in *defaultSubnetInput) ([]string, error) {
	zone, err := namedZone(in.AvailabilityZone, in.AvailabilityZoneID)
	if err != nil {
		return nil, err
	}
	v := ec2s.GetVPC(c.state(), ec2s.DefaultVPC(c.state(), c.project))
	switch {
	case zone == "":
		return nil, missing("AvailabilityZone")
	case v == nil:
		return nil, refuse("DefaultVpcDoesNotExist", "No default VPC exists for this account in this region.")
	case slices.ContainsFunc(defaultSubnets(c, v), func(s *networks.Subnet) bool { return subnetZone(c, s) == zone }):
		return nil, refuse("DefaultSubnetAlreadyExistsInAvailabilityZone", "The zone %s has a default subnet.", zone)
	}
	if err := checkZone(c, zone); err != nil {
		return nil, err
	}
	s, err := makeDefaultSubnet(c, v, zone)
	if err != nil {
		return nil, err
	}
	return []string{subnets.id(s)}, nil
}

func init() {
	create("CreateDefaultVpc", network.Rule("create_router"), createDefaultVPC,
		shownAs[struct{}](vpcs, viewVPC, answerVPC)).
		on(structs.KindQuota, "VpcLimitExceeded").
		differs("If the Network API has made exactly one router in the project, that is the default VPC.")
	create("CreateDefaultSubnet", network.Rule("create_network"), createDefaultSubnet,
		shownAs[defaultSubnetInput](subnets, viewSubnet, answerSubnet)).on(structs.KindQuota, "SubnetLimitExceeded")
}
