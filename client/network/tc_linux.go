package network

import (
	"errors"
	"fmt"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

func clsact(l netlink.Link) netlink.Qdisc {
	return &netlink.Clsact{QdiscAttrs: netlink.QdiscAttrs{LinkIndex: l.Attrs().Index, Handle: 0xffff << 16,
		Parent: netlink.HANDLE_CLSACT}}
}

// removeClsact looks first, because the deletion would also take libvirt's ingress qdisc, which has the same place.
func (d *dataplane) removeClsact(l netlink.Link) error {
	qdiscs, err := dump(func() ([]netlink.Qdisc, error) { return d.host.QdiscList(l) })
	for _, q := range qdiscs {
		if q.Type() == "clsact" {
			return ignoreGone(d.host.QdiscDel(q))
		}
	}
	return ignoreGone(err)
}

// arrivalFilter returns the place of a tc filter for the frames that arrive at a device.
func arrivalFilter(l netlink.Link, priority uint16) netlink.FilterAttrs {
	return netlink.FilterAttrs{LinkIndex: l.Attrs().Index, Parent: netlink.HANDLE_MIN_INGRESS, Priority: priority,
		Protocol: unix.ETH_P_ALL}
}

// putFilter makes sure that a device has a tc filter at a priority. It calls add unless right accepts an existing one.
func (d *dataplane) putFilter(l netlink.Link, priority uint16, right func(netlink.Filter) bool,
	add func(netlink.FilterAttrs) error) error {
	d.hasQdisc[l.Attrs().Index] = true
	if err := d.host.QdiscAdd(clsact(l)); err != nil && !errors.Is(err, unix.EEXIST) {
		return fmt.Errorf("add qdisc clsact to %s (want the kernel module sch_ingress): %w", l.Attrs().Name, err)
	}
	all, err := d.host.FilterList(l, netlink.HANDLE_MIN_INGRESS)
	if err != nil ||
		slices.ContainsFunc(all, func(f netlink.Filter) bool { return f.Attrs().Priority == priority && right(f) }) {
		return err
	}
	at := arrivalFilter(l, priority)
	if i := slices.IndexFunc(all, func(f netlink.Filter) bool { return f.Attrs().Priority == priority }); i >= 0 {
		err = ignoreGone(d.host.FilterDel(&netlink.GenericFilter{FilterAttrs: at, FilterType: all[i].Type()}))
	}
	if err := errors.Join(err, add(at)); err != nil {
		return fmt.Errorf("add a tc filter to %s: %w", l.Attrs().Name, err)
	}
	return nil
}

// removeFilters removes some tc filters of a device, and the qdisc with the last one.
func (d *dataplane) removeFilters(l netlink.Link, unwanted func(priority uint16) bool) error {
	all, err := d.host.FilterList(l, netlink.HANDLE_MIN_INGRESS)
	if err != nil {
		return ignoreGone(err)
	}
	if !slices.ContainsFunc(all, func(f netlink.Filter) bool { return !unwanted(f.Attrs().Priority) }) {
		return d.removeClsact(l)
	}
	for _, f := range all {
		if priority := f.Attrs().Priority; unwanted(priority) {
			// The kernel deletes a filter only if the request has its type.
			gone := &netlink.GenericFilter{FilterAttrs: arrivalFilter(l, priority), FilterType: f.Type()}
			err = errors.Join(err, ignoreGone(d.host.FilterDel(gone)))
		}
	}
	return err
}
