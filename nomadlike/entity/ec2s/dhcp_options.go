package ec2s

import (
	"iter"
	"net/netip"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// OwnDNS stands for the DNS service of the network among the name servers of DHCPOptions.
const OwnDNS = "AmazonProvidedDNS"

// DHCPOptions is a set of DHCP options. It is constant.
type DHCPOptions struct {
	structs.Meta
	ID        string            `codec:"id"`
	ProjectID structs.ProjectID `codec:"p"`
	Given     []DHCPSetting     `codec:"g"` // as the request had them
	// NameServers are IPv4 addresses or OwnDNS. Without any, instances get none.
	NameServers []string              `codec:"dns,omitempty"`
	Others      []networks.DHCPOption `codec:"o,omitempty"`
}

// DHCPSetting is an option in EC2's terms.
type DHCPSetting struct {
	Key    string   `codec:"k"`
	Values []string `codec:"v"`
}

var dhcpTable = state.NewTable("ec2_dhcp_options", func(o *DHCPOptions) []string { return []string{o.ID} },
	state.NewIndex("project", func(o *DHCPOptions, keys *state.Keys) { keys.Add(string(o.ProjectID)) }))

func init() {
	Taggable("ec2_dhcp_options")
	identities.OnProjectPurge(func(tx *state.Txn, id structs.ProjectID) {
		for _, o := range slices.Collect(ProjectDHCPOptions(tx, id)) {
			dhcpTable.Delete(tx, o.ID)
		}
	})
}

// GetDHCPOptions returns a set of DHCP options, or nil.
func GetDHCPOptions(r state.Reader, id string) *DHCPOptions { return dhcpTable.Get(r, id) }

// ProjectDHCPOptions iterates over the sets of DHCP options of a project.
func ProjectDHCPOptions(r state.Reader, project structs.ProjectID) iter.Seq[*DHCPOptions] {
	return dhcpTable.Scan(r, "project", string(project))
}

// applyTo gives a subnet the options. An IPv6 subnet names no DNS server, which instances might prefer.
func (o *DHCPOptions) applyTo(tx *state.Txn, s *networks.Subnet, now structs.Time) {
	if s.IPVersion() == 6 {
		networks.SetDHCP(tx, s, []netip.Addr{netip.IPv6Unspecified()}, nil, now)
		return
	}
	var servers []netip.Addr
	for _, name := range o.NameServers {
		if a, err := netip.ParseAddr(name); err == nil {
			servers = append(servers, a)
		} else if p := networks.GetPort(tx, networks.ServicePortID(s.NetworkID)); p != nil {
			for _, ip := range p.FixedIPs {
				if ip.SubnetID == s.ID {
					servers = append(servers, ip.Address)
				}
			}
		}
	}
	if len(servers) == 0 {
		servers = []netip.Addr{netip.IPv4Unspecified()}
	}
	networks.SetDHCP(tx, s, servers, o.Others, now)
}

// useDHCPOptions gives the subnets of the VPC a set of options, or none for "".
func (v *VPC) useDHCPOptions(tx *state.Txn, id string, now structs.Time) error {
	o := GetDHCPOptions(tx, id)
	switch {
	case id == v.DHCPOptionsID:
		return nil
	case o == nil && id != "":
		return notFound("InvalidDhcpOptionID.NotFound", "dopt", id)
	case o != nil && len(o.Others) > 0:
		if err := checkHosts(tx, v.ID, fsm.FormatAWS, "route tables and DHCP options"); err != nil {
			return err
		}
	}
	v.DHCPOptionsID = id
	for _, s := range Subnets(tx, v.ID) {
		if o == nil {
			networks.SetDHCP(tx, s, nil, nil, now)
		} else {
			o.applyTo(tx, s, now)
		}
	}
	return nil
}

// DHCPOptionsCreate stores a set of DHCP options.
var DHCPOptionsCreate = fsm.RegisterOnce(523, "ec2-dhcp-options-create",
	func(tx *state.Txn, o *DHCPOptions) (fsm.None, error) {
		if state.Count(dhcpTable, tx, "project", string(o.ProjectID)) >= maxRecords {
			return fsm.None{}, structs.Errorf(structs.KindQuota, "A project can have %d sets of DHCP options.",
				maxRecords)
		}
		dhcpTable.Put(tx, o)
		return fsm.None{}, nil
	})

// DHCPOptionsDelete removes the set with the ID of its request. One that a VPC has is DependencyViolation.
var DHCPOptionsDelete = fsm.RegisterOnce(524, "ec2-dhcp-options-delete",
	func(tx *state.Txn, r *DHCPOptions) (fsm.None, error) {
		o := dhcpTable.Delete(tx, r.ID)
		if o == nil {
			return fsm.None{}, notFound("InvalidDhcpOptionID.NotFound", "dopt", r.ID)
		}
		for v := range vpcTable.Scan(tx, "project", string(o.ProjectID)) {
			if v.DHCPOptionsID == o.ID {
				return fsm.None{}, inUse("The dhcpOptions '%s' has dependencies and cannot be deleted.",
					ShortID("dopt", o.ID))
			}
		}
		return fsm.None{}, nil
	})
