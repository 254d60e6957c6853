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
