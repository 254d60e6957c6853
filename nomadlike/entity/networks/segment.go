package networks

import (
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// SegmentID returns the id of the only segment of a network.
func (n *Network) SegmentID() structs.SegmentID {
	return structs.SegmentID(derivedID(string(n.ID), "segment"))
}

// NetworkOfSegment returns the network with a segment, or nil.
func NetworkOfSegment(r state.Reader, id structs.SegmentID) *Network {
	return networkTable.First(r, "segment_id", string(id))
}

// VLANRange has the tags of a physical network that networks get without naming one.
type VLANRange struct {
	PhysicalNetwork string `codec:"phys"`
	First           int    `codec:"a"`
	Last            int    `codec:"z"`
}

// Serves reports whether a new network needs a tag, and may take it from the range.
func (v VLANRange) Serves(n *Network) bool {
	return n.Type == TypeVLAN && n.SegmentationID == 0 &&
		(n.PhysicalNetwork == "" || n.PhysicalNetwork == v.PhysicalNetwork)
}

// chooseVLAN gives a network the first free tag of the ranges that serve it, if there are any.
func chooseVLAN(r state.Reader, n *Network, ranges []VLANRange) (err error) {
	for _, v := range ranges {
		if !v.Serves(n) {
			continue
		}
		for tag := v.First; tag <= v.Last; tag++ {
			if networkTable.First(r, "segment", segmentKey(TypeVLAN, v.PhysicalNetwork, tag)...) == nil {
				n.PhysicalNetwork, n.SegmentationID = v.PhysicalNetwork, tag
				return nil
			}
		}
		err = errorf(ReasonNoNetwork, "Unable to create the network. All VLANs of vlan_ranges are in use.")
	}
	return err
}
