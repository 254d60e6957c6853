package network

import (
	"errors"
	"fmt"
	"reflect"

	"github.com/mdlayher/netlink"
	"github.com/ti-mo/conntrack"
	"golang.org/x/sys/unix"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
)

// reviewConnections makes established connections obey the rules of a plan. old is as in
// dataplane.apply. The kernel lists connections only all together, so changes that cannot concern
// any skip the review.
func (f *filters) reviewConnections(old, p *plan) error {
	if old != nil && !old.filters.revokes(&p.filters) && (!f.hasCut || reflect.DeepEqual(old.filters, p.filters)) {
		return nil
	}
	byZone := map[uint16]*networks.HostNetwork{}
	for _, zone := range f.freedZones {
		byZone[zone] = &networks.HostNetwork{}
	}
	for i := range p.segments {
		byZone[f.zones[p.segments[i].bridge]] = p.view.Network(p.segments[i].network.ID)
	}
	if len(byZone) == 0 {
		return nil
	}
	c, err := conntrack.Dial(&netlink.Config{NetNS: int(f.host)})
	if err != nil {
		return fmt.Errorf("open conntrack: %w", err)
	}
	defer func() { _ = c.Close() }()
	flows, err := c.Dump(nil)
	if err != nil {
		return fmt.Errorf("read connections: %w", err)
	}
	f.hasCut, f.freedZones = false, nil
	review := newConnectionReview(p.view)
	for i := range flows {
		flow := &flows[i]
		if byZone[flow.Zone] == nil || flow.TupleMaster.Proto.Protocol != 0 { // related to another connection
			continue
		}
		local, allowed := review.check(byZone[flow.Zone], new(packetOf(&flow.TupleOrig)))
		f.hasCut = f.hasCut || !allowed
		if err := markConnection(c, flow, local, allowed); err != nil && !errors.Is(err, unix.ENOENT) {
			return fmt.Errorf("change connection %s: %w", flow.TupleOrig, err)
		}
	}
	return nil
}

// markConnection marks a connection that may not go on, whose packets then count as invalid.
// Deleting it would not be enough: the next packet could begin it again in the other direction. It
// deletes a connection whose ports are gone, because another port may get the address.
func markConnection(c *conntrack.Conn, old *conntrack.Flow, local, allowed bool) error {
	next := conntrack.Flow{TupleOrig: old.TupleOrig, TupleReply: old.TupleReply, Zone: old.Zone}
	switch {
	case !local:
		return c.Delete(next)
	case !allowed && old.Mark != connectionCut:
		next.Mark = connectionCut
	case allowed && old.Mark == connectionCut:
		next.Mark = connectionAllowed
	default:
		return nil
	}
	return c.Update(next)
}

// packetOf returns the packet that began a connection.
func packetOf(t *conntrack.Tuple) packet {
	p := packet{etherType: etherIPv4, source: t.IP.SourceAddress.Unmap(), destination: t.IP.DestinationAddress.Unmap(),
		protocol: t.Proto.Protocol, sourcePort: t.Proto.SourcePort, port: t.Proto.DestinationPort,
		icmpType: t.Proto.ICMPType, icmpCode: t.Proto.ICMPCode}
	if p.source.Is6() {
		p.etherType = etherIPv6
	}
	return p
}
