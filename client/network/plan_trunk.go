package network

import (
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
)

// tag is the place of a subport: the tap device of its parent, and its VLAN there. It is zero for other ports.
type tag struct {
	parent string
	vlan   uint16
}

func tagOf(p *networks.HostPort) tag {
	if p.Parent == nil {
		return tag{}
	}
	return tag{networks.DeviceName(p.Parent.PortID), uint16(p.Parent.VLAN)}
}

// tags returns the tags of the subports. p may be nil.
func (p *plan) tags() map[tag]bool {
	if p == nil {
		return nil
	}
	all := map[tag]bool{}
	for i := range p.segments {
		for _, t := range p.segments[i].taps {
			if t.tag.parent != "" {
				all[t.tag] = true
			}
		}
	}
	return all
}
