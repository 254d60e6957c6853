package network

import (
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
)

// bandwidth limits the bits of a tap or link. Directions are those of the instance.
type bandwidth struct{ ingress, egress networks.Rate }

// bandwidthOf returns the part of limits, which may be nil, that queues enforce. Filters enforce the rest.
func bandwidthOf(l *networks.Limits) bandwidth {
	if l == nil {
		return bandwidth{}
	}
	return bandwidth{l.Ingress.Bits, l.Egress.Bits}
}

// queue returns the name of the device in which the frames from an instance wait, or "" if they have no limit. The
// kernel queues only frames that leave a device.
func (t *tap) queue() string {
	if t.bandwidth.egress.PerSecond == 0 {
		return ""
	}
	return deviceName(queuePrefix, t.port)
}

// limitRules returns the rules for the packet rates and the DSCP of a port. l may be nil.
func limitRules(l *networks.Limits) (egress, ingress []rule) {
	if l == nil {
		return nil, nil
	}
	if l.Egress.Packets.PerSecond > 0 {
		egress = []rule{{match: match{above: l.Egress.Packets}, verdict: drop}}
	}
	if l.Ingress.Packets.PerSecond > 0 {
		ingress = []rule{{match: match{above: l.Ingress.Packets}, verdict: drop}}
	}
	if l.Marks {
		egress = append(egress, rule{match: match{etherType: etherIPv4}, verdict: setDSCP, dscp: uint8(l.DSCP)},
			rule{match: match{etherType: etherIPv6}, verdict: setDSCP, dscp: uint8(l.DSCP)})
	}
	return egress, ingress
}
