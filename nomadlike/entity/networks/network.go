package networks

import (
	"iter"
	"slices"
	"strconv"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// NetworkType says how the frames of a network travel between hosts.
type NetworkType string

// Network types.
const (
	TypeLocal NetworkType = "local" // not at all
	TypeFlat  NetworkType = "flat"  // untagged, on a physical network
	TypeVLAN  NetworkType = "vlan"  // tagged, on a physical network
	TypeVXLAN NetworkType = "vxlan" // in tunnels between the hosts
)

// maxVNI is the highest number of a VXLAN network.
const maxVNI = 1<<24 - 1

// Network is an isolated layer 2 network.
type Network struct {
	structs.Meta
	Resource
	ID         structs.NetworkID `codec:"id"`
	AdminDown  bool              `codec:"down,omitempty"`
	Shared     bool              `codec:"shared,omitempty"`     // all projects may use it
	External   bool              `codec:"external,omitempty"`   // routers and floating IPs may use it
	Restricted bool              `codec:"restricted,omitempty"` // External only by shares
	IsDefault  bool              `codec:"default,omitempty"`    // the external network of new topologies
	MTU        int               `codec:"mtu"`
	NoSecurity bool              `codec:"nosec,omitempty"` // new ports have no port security
	ZoneHints  []string          `codec:"zones,omitempty"`

	DNSDomain string `codec:"dnsd,omitempty"` // with a final dot; may have keywords
	// AutoFloatingIP gives each new instance a floating IP that goes with it.
	AutoFloatingIP bool `codec:"afip,omitempty"`
	// QoSPolicyID is for the ports without a policy of their own.
	QoSPolicyID structs.QoSPolicyID `codec:"qos,omitempty"`

	Type            NetworkType `codec:"type"`
	PhysicalNetwork string      `codec:"phys,omitempty"` // of flat and vlan networks
	SegmentationID  int         `codec:"seg,omitempty"`  // VLAN tag or VXLAN network identifier

	SegmentName        string `codec:"segname,omitempty"`
	SegmentDescription string `codec:"segdesc,omitempty"`
}

// NetworkCreateRequest creates all the networks or none. A VXLAN network without a SegmentationID
// gets a free one, and a VLAN network one of VLANs.
type NetworkCreateRequest struct {
	VLANs    []VLANRange  `codec:"vlans,omitempty"`
	Networks []Network    `codec:"n"`
	Borrowed Borrowed     `codec:"bor,omitempty"`
	Now      structs.Time `codec:"now"`
}

// NetworkUpdateRequest replaces a network. It fails with structs.IsChanged if Network.ModifyIndex
// is out of date.
type NetworkUpdateRequest struct {
	Network  Network      `codec:"n"`
	Borrowed Borrowed     `codec:"bor,omitempty"`
	Now      structs.Time `codec:"now"`
}

// NetworkDeleteRequest removes a network with its subnets and the ports of its own services. Any
// other port on it is ReasonNetworkInUse.
type NetworkDeleteRequest struct {
	ID      structs.NetworkID `codec:"id"`
	IfIndex uint64            `codec:"ix,omitempty"` // ModifyIndex that it must have; 0 is any
}

var networkTable = state.NewTable("networks", func(v *Network) []string { return []string{string(v.ID)} },
	state.NewIndex("qos", func(v *Network, keys *state.Keys) { addQoSKey(keys, v.QoSPolicyID) }),
	state.NewIndex("project", func(v *Network, keys *state.Keys) { keys.Add(string(v.ProjectID)) }),
	state.NewIndex("public", func(v *Network, keys *state.Keys) { // shared with all, or external
		if !v.Shared && !v.External {
			return
		}
		keys.Add()
	}),
	state.NewIndex("segment_id", func(v *Network, keys *state.Keys) { keys.Add(string(v.SegmentID())) }),
	state.NewIndex("segment", func(v *Network, keys *state.Keys) {
		if key := segmentKey(v.Type, v.PhysicalNetwork, v.SegmentationID); key != nil {
			keys.Add(key...)
		}
	}))

// segmentKey is unique for networks whose frames would mix. It is nil for local networks.
func segmentKey(t NetworkType, physical string, id int) []string {
	if t == TypeLocal {
		return nil
	}
	return []string{string(t), physical, strconv.Itoa(id)}
}

// GetNetwork returns a network, or nil.
func GetNetwork(r state.Reader, id structs.NetworkID) *Network {
	return networkTable.Get(r, string(id))
}

// Networks iterates over all networks by id.
func Networks(r state.Reader) iter.Seq[*Network] { return networkTable.All(r) }

// ProjectNetworks iterates over the networks that a project owns.
func ProjectNetworks(r state.Reader, p structs.ProjectID) iter.Seq[*Network] {
	return networkTable.Scan(r, "project", string(p))
}

// PublicNetworks iterates over the networks that are shared with all projects, or external for any.
func PublicNetworks(r state.Reader) iter.Seq[*Network] { return networkTable.Scan(r, "public") }

// NetworkCreate creates networks.
var NetworkCreate = fsm.RegisterOnce(113, "network-create",
	func(tx *state.Txn, r *NetworkCreateRequest) ([]*Network, error) {
		if err := r.Borrowed.check(tx); err != nil {
			return nil, err
		}
		var made []*Network
		for i := range r.Networks {
			n := &r.Networks[i]
			if err := takeQuota(tx, n.ProjectID, QuotaNetwork, 1); err != nil {
				return nil, err
			}
			if err := checkDefault(tx, n); err != nil {
				return nil, err
			}
			if err := chooseVLAN(tx, n, r.VLANs); err != nil {
				return nil, err
			}
			if err := chooseSegment(tx, n); err != nil {
				return nil, err
			}
			if err := chooseQoSPolicy(tx, n); err != nil {
				return nil, err
			}
			n.created(r.Now)
			networkTable.Put(tx, n)
			if err := ensureDefaultGroup(tx, n.ProjectID, r.Now); err != nil {
				return nil, err
			}
			made = append(made, n)
		}
		return made, nil
	})

// chooseSegment gives a VXLAN network a free identifier, and refuses one that another network has.
func chooseSegment(tx *state.Txn, n *Network) error {
	taken := func(id int) bool {
		key := segmentKey(n.Type, n.PhysicalNetwork, id)
		return key != nil && networkTable.First(tx, "segment", key...) != nil
	}
	if n.Type != TypeVXLAN || n.SegmentationID != 0 {
		if !taken(n.SegmentationID) {
			return nil
		}
		switch n.Type {
		case TypeFlat:
			return errorf(ReasonFlatNetworkInUse, "Unable to create the flat network. Physical network %s is in use.",
				n.PhysicalNetwork)
		case TypeVLAN:
			return errorf(ReasonVLANInUse, "Unable to create the network. The VLAN %d on physical network %s is in use.",
				n.SegmentationID, n.PhysicalNetwork)
		}
		return errorf(ReasonTunnelInUse, "Unable to create the network. The tunnel ID %d is in use.", n.SegmentationID)
	}
	first := derivedNumber(string(n.ID))
	for i := range uint64(maxVNI) {
		if id := int((first+i)%maxVNI) + 1; !taken(id) {
			n.SegmentationID = id
			return nil
		}
	}
	return errorf(ReasonNoNetwork, "Unable to create the network. No project network is available for allocation.")
}

// NetworkUpdate replaces a network.
var NetworkUpdate = fsm.RegisterOnce(114, "network-update",
	func(tx *state.Txn, r *NetworkUpdateRequest) (*Network, error) {
		if err := r.Borrowed.check(tx); err != nil {
			return nil, err
		}
		n := &r.Network
		old := GetNetwork(tx, n.ID)
		switch {
		case old == nil:
			return nil, networkNotFound(n.ID)
		case old.ModifyIndex != n.ModifyIndex:
			return nil, structs.Changedf("network %s was changed meanwhile", n.ID)
		case old.External && !n.External && hasPort(tx, n.ID, (*Port).leadsOut):
			return nil, errorf(ReasonExternalNetworkInUse, "External network %s cannot be updated to be made "+
				"non-external, since it has existing gateway ports. Floating IPs count as such.", n.ID)
		}
		if err := checkDefault(tx, n); err != nil {
			return nil, err
		}
		if err := reopenNetwork(tx, old, n); err != nil {
			return nil, err
		}
		if err := checkQoSPolicy(tx, n.QoSPolicyID); err != nil {
			return nil, err
		}
		n.changed(r.Now)
		networkTable.Put(tx, n)
		if n.External && !old.External {
			if err := checkExits(tx, n.ID); err != nil {
				return nil, err
			}
		}
		if n.DNSDomain != old.DNSDomain || n.External != old.External {
			recordNetwork(tx, n.ID)
		}
		return n, nil
	})

// hasPort reports whether a port of the network meets the condition.
func hasPort(r state.Reader, id structs.NetworkID, condition func(*Port) bool) bool {
	for p := range NetworkPorts(r, id) {
		if condition(p) {
			return true
		}
	}
	return false
}

// NetworkDelete removes a network, and its floating IPs that lead nowhere.
var NetworkDelete = fsm.RegisterOnce(115, "network-delete",
	func(tx *state.Txn, r *NetworkDeleteRequest) (fsm.None, error) {
		n := GetNetwork(tx, r.ID)
		if n == nil {
			return fsm.None{}, networkNotFound(r.ID)
		}
		if err := checkIndex(n.Meta, r.IfIndex); err != nil {
			return fsm.None{}, err
		}
		const inUse = "Unable to complete operation on network %s. There are one or more ports still in use on the " +
			"network"
		for _, p := range slices.Collect(NetworkPorts(tx, n.ID)) {
			f := GetFloatingIP(tx, structs.FloatingIPID(p.DeviceID))
			switch {
			case p.Deleted:
				return fsm.None{}, errorf(ReasonNetworkInUse, inUse+": the deleted port %s, until instance %s is "+
					"active or stopped and has released it.", n.ID, p.ID, p.DeviceID)
			case f != nil && p.ID == floatingPortID(f.ID) && f.PortID == "" &&
				settings.Reached(tx, fsm.FormatCertificates):
				DeleteFloatingIP(tx, f)
			case !p.ownService():
				return fsm.None{}, errorf(ReasonNetworkInUse, inUse+", for example %s (%s): delete them first.", n.ID,
					p.ID, describeOwner(p.DeviceOwner))
			}
		}
		deleteNetwork(tx, n)
		return fsm.None{}, nil
	})

// deleteNetwork removes a network with its subnets, and the ports of its own services. There are no
// other ports.
func deleteNetwork(tx *state.Txn, n *Network) {
	for _, p := range slices.Collect(NetworkPorts(tx, n.ID)) {
		deletePort(tx, p)
	}
	for _, s := range SubnetsOf(tx, n.ID) {
		deleteSubnet(tx, s)
	}
	unshare(tx, n.ID)
	dropTopology(tx, n)
	networkTable.Delete(tx, string(n.ID))
	addUsage(tx, n.ProjectID, QuotaNetwork, -1)
}
