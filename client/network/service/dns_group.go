package service

import (
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

const (
	// groupTTL is the number of seconds for which instances may keep the addresses of a group of a job. A
	// guest stops 10 seconds after it has left DNS.
	groupTTL = 2
	// maxGroupAddresses is the number of addresses that fit into an answer by TCP.
	maxGroupAddresses = 2000
)

// groupName identifies a group of a job.
type groupName struct {
	project structs.ProjectID
	name    string // GROUP.JOB
}

// members has the addresses of the ports with the highest rank in a group.
type members struct {
	rank      networks.Rank
	addresses []netip.Addr
}

// groupOf returns GROUP.JOB if the name is GROUP.JOB.job.DOMAIN.
func groupOf(name, domain string) (group string, ok bool) {
	group, ok = strings.CutSuffix(name, ".job."+domain)
	return group, ok && strings.Count(group, ".") == 1
}

// groups returns the groups that have ports on the network.
func (n *network) groups() map[groupName]members {
	all := map[groupName]members{}
	add := func(g groupName, rank networks.Rank, a netip.Addr) {
		switch m := all[g]; {
		case rank > m.rank:
			all[g] = members{rank, []netip.Addr{a}}
		case rank == m.rank && rank != networks.RankNone:
			all[g] = members{rank, append(m.addresses, a)}
		}
	}
	for i := range n.Ports {
		if p := &n.Ports[i]; p.Member != nil && !p.Inactive { // an inactive port is also a remote one
			for _, ip := range p.FixedIPs {
				add(groupName{p.ProjectID, p.Member.Name}, p.Member.Rank, ip.Address)
			}
		}
	}
	for i := range n.Remote {
		p := &n.Remote[i]
		for _, a := range p.Addresses {
			add(groupName{p.ProjectID, p.Group}, p.Rank, a)
		}
	}
	return all
}

// groupAddresses returns the addresses of a group in the project of the port at source, in random order.
// Most clients take the first, and a truncated answer has a fair sample.
func (n *network) groupAddresses(group string, source netip.Addr) []netip.Addr {
	asker := n.portAt(source)
	if asker == nil {
		return nil
	}
	all := slices.Clone(n.names().groups[groupName{asker.ProjectID, group}].addresses)
	rand.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	return all[:min(len(all), maxGroupAddresses)]
}
