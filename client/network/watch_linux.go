package network

import (
	"context"
	"encoding/binary"
	"slices"

	"github.com/google/nftables"
	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"
)

// nftablesGroup has the events of nftables (NFNLGRP_NFTABLES).
const nftablesGroup = 7

// watch returns a channel that receives when a table of nftables is deleted, until ctx ends.
// Firewall services delete all tables when they restart.
func (d *dataplane) watch(ctx context.Context) <-chan struct{} {
	return d.listen(ctx, unix.NETLINK_NETFILTER, nftablesGroup, func(m netlink.Message) bool {
		return m.Header.Type == unix.NFNL_SUBSYS_NFTABLES<<8|unix.NFT_MSG_DELTABLE
	})
}

// watchShapers is like watch for the agent's token buckets. libvirt deletes that of a tap device when it starts a
// guest whose flavor limits the other direction.
func (d *dataplane) watchShapers(ctx context.Context) <-chan struct{} {
	const handleAt = 8 // in struct tcmsg
	return d.listen(ctx, unix.NETLINK_ROUTE, unix.RTNLGRP_TC, func(m netlink.Message) bool {
		return m.Header.Type == unix.RTM_DELQDISC && len(m.Data) >= handleAt+4 &&
			binary.NativeEndian.Uint32(m.Data[handleAt:]) == shaperHandle
	})
}

// listen returns a channel that receives after a matching event of a netlink group, and after lost events.
func (d *dataplane) listen(ctx context.Context, family int, group uint32,
	match func(netlink.Message) bool) <-chan struct{} {
	events := make(chan struct{}, 1)
	c, err := netlink.Dial(family, &netlink.Config{NetNS: int(d.host.ns)})
	if err == nil {
		err = c.JoinGroup(group)
	}
	if err != nil {
		d.log.Warn("changes of the filters by other programs are found late", "err", err)
		return events
	}
	context.AfterFunc(ctx, func() { _ = c.Close() })
	go func() {
		for ctx.Err() == nil {
			messages, err := c.Receive()
			if err != nil && ctx.Err() != nil {
				return
			}
			if err != nil || slices.ContainsFunc(messages, match) {
				select {
				case events <- struct{}{}:
				default:
				}
			}
		}
	}()
	return events
}

// damaged reports whether another program deleted the filters.
func (d *dataplane) damaged() bool {
	if d.filters.loaded == nil {
		return false
	}
	c, err := connect(d.host.ns)
	if err != nil {
		return false
	}
	for _, family := range []nftables.TableFamily{nftables.TableFamilyBridge, nftables.TableFamilyINet} {
		if _, err := c.ListTableOfFamily(tableName, family); err != nil {
			return true
		}
	}
	return false
}
