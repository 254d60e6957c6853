package network

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"strings"

	"github.com/google/nftables/expr"
	"github.com/vishvananda/netlink"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// burstsPerSecond gives a limit without a burst that of a tenth of a second.
const burstsPerSecond = 10

// overRate matches the packets above a rate.
func overRate(r networks.Rate) expr.Any {
	rate := uint64(r.PerSecond) * 1000
	burst := cmp.Or(uint64(r.Burst)*1000, rate/burstsPerSecond)
	return &expr.Limit{Type: expr.LimitTypePkts, Over: true, Rate: rate, Unit: expr.LimitTimeSecond,
		Burst: uint32(min(burst, math.MaxInt32))}
}

// writeDSCP replaces the code point in the first two bytes of an IP header, and keeps the bits of ECN.
func writeDSCP(etherType uint16, dscp uint8) []expr.Any {
	store := &expr.Payload{OperationType: expr.PayloadWrite, SourceRegister: 1, Base: expr.PayloadBaseNetworkHeader,
		Len: 2}
	shift := 6
	if etherType == etherIPv4 {
		shift, store.CsumType, store.CsumOffset = 2, expr.CsumTypeInet, 10
	}
	return []expr.Any{load(expr.PayloadBaseNetworkHeader, 0, 2), &expr.Bitwise{SourceRegister: 1, DestRegister: 1,
		Len: 2, Mask: binary.BigEndian.AppendUint16(nil, ^(uint16(0x3f) << shift)),
		Xor: binary.BigEndian.AppendUint16(nil, uint16(dscp)<<shift)}, store}
}

const (
	// shaperHandle tells the agent's token buckets from the qdiscs of other programs.
	shaperHandle = 0x4b4e << 16
	// queuePriority is that of the filter which leads to tap.queue. Lower ones are VLAN tags of subports.
	queuePriority = 5000
)

// shape limits the bits that leave by a device, or removes the limit.
func (s *space) shape(l netlink.Link, r networks.Rate, mtu int) error {
	q := &netlink.Tbf{QdiscAttrs: netlink.QdiscAttrs{LinkIndex: l.Attrs().Index, Handle: shaperHandle,
		Parent: netlink.HANDLE_ROOT}}
	if r.PerSecond == 0 {
		return ignoreGone(s.QdiscDel(q))
	}
	q.Rate = uint64(r.PerSecond) * 125
	// The bucket must hold a frame, and the time to fill it must fit into 32 bits.
	burst := max(min(cmp.Or(uint64(r.Burst)*125, q.Rate/burstsPerSecond), 60*q.Rate, 1<<30), uint64(mtu)+100)
	q.Buffer = netlink.Xmittime(q.Rate, uint32(burst))
	q.Limit = uint32(min(q.Rate/20, 16<<20)) + 128<<10 // 50 ms, and two packets of segmentation offload
	if err := s.QdiscReplace(q); err != nil {
		return fmt.Errorf("limit the bandwidth of %s (want the kernel module sch_tbf): %w", l.Attrs().Name, err)
	}
	return nil
}

func ignoreGone(err error) error {
	if isGone(err) {
		return nil
	}
	return err
}

// readQdiscs finds the devices that have a qdisc of the agent, so that the others cost no further call.
func (d *dataplane) readQdiscs() error {
	all, err := dump(func() ([]netlink.Qdisc, error) { return d.host.QdiscList(nil) })
	if err != nil {
		return fmt.Errorf("list qdiscs: %w", err)
	}
	d.hasQdisc = map[int]bool{}
	for _, q := range all {
		if q.Attrs().Handle == shaperHandle || q.Type() == "clsact" {
			d.hasQdisc[q.Attrs().LinkIndex] = true
		}
	}
	return nil
}

// The alias of a tap device ends with these marks for the limits of its TapMode, so that they outlast the agent.
const (
	limitedIngressMark = " flavor-ingress"
	limitedEgressMark  = " flavor-egress"
)

// markLimits records the limits of a mode in the tap device of a port.
func (d *dataplane) markLimits(port structs.PortID, mode TapMode) (changed bool, err error) {
	name, alias := networks.DeviceName(port), "port "+string(port)
	if mode.LimitedIngress {
		alias += limitedIngressMark
	}
	if mode.LimitedEgress {
		alias += limitedEgressMark
	}
	if l := d.devices[name]; l == nil || l.Attrs().Alias == aliasPrefix+alias {
		return false, nil
	}
	return true, d.adopt(name, alias)
}

// flavorLimits reports in which directions libvirt limits a tap device for the flavor of its instance, or is going
// to. A project must neither replace nor pass these limits. The qdiscs tell of guests that an older agent has started.
func (d *dataplane) flavorLimits(l netlink.Link) (ingress, egress bool, err error) {
	alias := l.Attrs().Alias
	ingress, egress = strings.Contains(alias, limitedIngressMark), strings.Contains(alias, limitedEgressMark)
	qdiscs, err := dump(func() ([]netlink.Qdisc, error) { return d.host.QdiscList(l) })
	for _, q := range qdiscs {
		ingress, egress = ingress || q.Type() == "htb", egress || q.Type() == "ingress"
	}
	return ingress, egress, err
}

// shapeTap makes the limits of a tap device those of the plan.
func (d *dataplane) shapeTap(l netlink.Link, t *tap) error {
	if t.bandwidth == (bandwidth{}) && !d.hasQdisc[l.Attrs().Index] {
		return nil
	}
	d.hasQdisc[l.Attrs().Index] = true
	ingress, egress, err := d.flavorLimits(l)
	if err == nil && !ingress {
		err = d.host.shape(l, t.bandwidth.ingress, t.mtu)
	}
	if err != nil {
		return err
	}
	if egress {
		return d.removeClsact(l)
	}
	name := t.queue()
	if name == "" {
		return d.removeFilters(l, func(priority uint16) bool { return priority == queuePriority })
	}
	if d.devices[name] == nil {
		if err := d.add(&netlink.Ifb{LinkAttrs: netlink.LinkAttrs{Name: name}}, "port "+string(t.port)); err != nil {
			return fmt.Errorf("%w (want the kernel module ifb)", err)
		}
	}
	queue := d.devices[name]
	err = errors.Join(d.host.sysctls(map[string]int{"ipv6/conf/" + name + "/disable_ipv6": 1}),
		d.setMTU(queue, t.mtu), d.host.shape(queue, t.bandwidth.egress, t.mtu), d.host.LinkSetUp(queue))
	if err != nil {
		return err
	}
	target := queue.Attrs().Index
	return d.putFilter(l, queuePriority, func(old netlink.Filter) bool {
		u, ok := old.(*netlink.U32)
		return ok && u.RedirIndex == target
	}, func(at netlink.FilterAttrs) error {
		return d.host.FilterAdd(&netlink.U32{FilterAttrs: at,
			Actions: []netlink.Action{netlink.NewMirredAction(target)}})
	})
}
