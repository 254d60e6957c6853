package api

import (
	"cmp"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/network"
)

type segments = resource[structs.SegmentID, network.Segment, network.Segment]

// providerAttributes returns the attributes of a network that describe its segment.
func providerAttributes() []networkAttribute {
	return only(networkAttributes(), "provider:network_type", "provider:physical_network", "provider:segmentation_id")
}

func newSegments(s *network.Service) *segments {
	type entity = network.Segment
	own := []attribute[entity, entity]{
		{name: "name", use: creates | updates | sorts, def: unset, filter: exactly,
			get: func(_ view, v *entity) any { return orNull(v.Name) },
			set: with(optional(text(255)), func(v *entity, name string) { v.Name = name })},
		{name: "network_id", use: creates | sorts | required, filter: exactly,
			get: func(_ view, v *entity) any { return string(v.Network.ID) },
			set: with(uuid[structs.NetworkID], func(v *entity, id structs.NetworkID) { v.Network.ID = id })},
	}
	for _, a := range providerAttributes() {
		own = append(own, partOf(a, func(v *entity) *networks.Network { return &v.Network }))
		own[len(own)-1].name, own[len(own)-1].use = a.name[len("provider:"):], creates|sorts
	}
	k := newResource(s.Segments, "segment", "segments", "/segments", commonAttributes(s.Segments, false, false), own)
	k.attribute("project_id").hide()
	k.attribute("network_type").use |= required
	k.attribute("segmentation_id").filter = nil
	return k
}

// setSegments reads the attribute segments of a network, which is another form of its provider attributes.
func setSegments(raw any) (func(*networks.Network), error) {
	all, err := list(func(raw any) (map[string]any, error) {
		return object(raw, "provider:network_type!", "provider:physical_network", "provider:segmentation_id")
	})(raw)
	if err != nil || len(all) != 1 {
		return nil, cmp.Or(err, network.OneSegment())
	}
	var segment networks.Network
	for _, a := range providerAttributes() {
		set, err := a.set(all[0][a.name])
		if err != nil {
			return nil, err
		}
		set(&segment)
	}
	return func(n *networks.Network) {
		n.Type, n.PhysicalNetwork, n.SegmentationID = segment.Type, segment.PhysicalNetwork, segment.SegmentationID
	}, nil
}
