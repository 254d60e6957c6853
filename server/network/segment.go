package network

import (
	"context"
	"iter"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// Segment says how the frames of a network travel. Each network has exactly one, which is a part of its record.
type Segment struct {
	structs.Meta
	networks.Resource
	ID      structs.SegmentID
	Network networks.Network
}

func segmentOf(n *networks.Network) *Segment {
	if n == nil {
		return nil
	}
	v := &Segment{Meta: n.Meta, Resource: n.Resource, ID: n.SegmentID(), Network: *n}
	v.Name, v.Description = n.SegmentName, n.SegmentDescription
	return v
}

func segmentsOf(all iter.Seq[*networks.Network]) iter.Seq[*Segment] {
	return func(yield func(*Segment) bool) {
		for n := range all {
			if !yield(segmentOf(n)) {
				return
			}
		}
	}
}

// OneSegment returns the error for a network with another number of segments.
func OneSegment() error {
	return invalidInput("a network has exactly one segment, because hosts can neither bridge nor route between " +
		"segments: create a network for each")
}

func (s *Service) segmentKind() kind[structs.SegmentID, Segment, Segment] {
	return kind[structs.SegmentID, Segment, Segment]{
		name: "segment",
		get: func(rd state.Reader, id structs.SegmentID) *Segment {
			return segmentOf(networks.NetworkOfSegment(rd, id))
		},
		all: func(rd state.Reader) iter.Seq[*Segment] { return segmentsOf(networks.Networks(rd)) },
		owned: func(rd state.Reader, p structs.ProjectID) iter.Seq[*Segment] {
			return segmentsOf(networks.ProjectNetworks(rd, p))
		},
		missing: segmentNotFound,
		id:      func(v *Segment) *structs.SegmentID { return &v.ID },
		record:  func(v *Segment) *Segment { return v },
		spec:    func(v *Segment) *Segment { return new(*v) },
		check: func(rd state.Reader, caller policy.Caller, old, v *Segment, _ Given) error {
			if old != nil {
				return nil
			}
			if err := s.visibleNetwork(rd, caller, v.Network.ID); err != nil {
				return err
			}
			return OneSegment()
		},
		update: func(ctx context.Context, v *Segment, at structs.Time) (*Segment, error) {
			v.Network.SegmentName, v.Network.SegmentDescription = v.Name, v.Description
			n, err := s.Networks.details().update(ctx, &v.Network, at)
			return segmentOf(n), err
		},
		remove: func(_ context.Context, _ policy.Caller, id structs.SegmentID, _ uint64) error {
			return conflict("SegmentInUse", "Segment '%s' cannot be deleted: it is the only one of its network. "+
				"Delete the network.", id)
		},
	}
}

func segmentNotFound(id structs.SegmentID) error {
	return notFound("SegmentNotFound", "Segment %s could not be found.", id)
}

// checkSubnetUse validates the segment and the service types of a subnet.
func checkSubnetUse(rd state.Reader, v *networks.Subnet) error {
	switch n := networks.NetworkOfSegment(rd, v.SegmentID); {
	case len(v.ServiceTypes) > 0 && v.Automatic():
		return invalidInput("service_types cannot be set on a subnet in which every port derives its address")
	case v.SegmentID == "":
	case n == nil:
		return segmentNotFound(v.SegmentID)
	case n.ID != v.NetworkID:
		return invalid("NetworkIdsDontMatch", "The subnet's network id, '%s', doesn't match the network_id of segment "+
			"'%s'", v.NetworkID, v.SegmentID)
	}
	return nil
}
