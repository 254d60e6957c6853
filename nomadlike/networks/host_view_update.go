package networks

import (
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Commit is a change of the state, with the log index at which it became visible.
type Commit struct {
	Index uint64
	state.Change
}

// Update returns the view of a host after some commits, and does not change v. commits must have
// every change of the view's topics since v.Index, in order; earlier ones are ignored. r must be at
// least as new as the last of them.
//
// A port that changes concerns all hosts of its network. For all but its own host, Update edits the
// view and does not read the other ports again.
func (v *HostView) Update(r state.Reader, host structs.HostID, commits []Commit) *HostView {
	u := viewUpdater{r: r, host: host, view: v.Copy(), copied: map[Topic]bool{}}
	for _, c := range commits {
		if c.Index <= v.Index {
			continue
		}
		before, _ := c.Before.(*Port)
		after, _ := c.After.(*Port)
		if before == nil && after == nil || !u.onlyRemote(before) || !u.onlyRemote(after) {
			return ViewOf(r, host)
		}
		if before != nil {
			u.remove(before)
		}
		if after != nil {
			u.add(after)
		}
		u.view.Index = c.Index
	}
	return u.view
}

// viewUpdater edits the ports of other hosts in a view.
type viewUpdater struct {
	r      state.Reader
	host   structs.HostID
	view   *HostView
	copied map[Topic]bool // networks and groups whose lists are no longer shared with the old view
}

// onlyRemote reports whether a port, which may be nil, affects the view only as a remote port and
// as a member of groups.
func (u *viewUpdater) onlyRemote(p *Port) bool {
	if p == nil {
		return true
	}
	if p.BindingTo(u.host) != nil || p.ServesDevice() || p.ownService() || p.floods() {
		return false
	}
	for f := range PortFloatingIPs(u.r, p.ID) {
		if r := u.view.Router(f.RouterID); r != nil && r.External != nil && r.External.Here {
			return false // the floating IP may move to or from this host
		}
	}
	return true
}

func (u *viewUpdater) add(p *Port) {
	if n := u.network(p); n != nil {
		remote := remotePort(u.r, p)
		n.Remote = remoteOrder.insert(n.Remote, &remote)
		n.addPeer(remote.Tunnel)
	}
	for _, g := range u.groups(p) {
		for _, member := range p.appendSources(nil) {
			g.Members = memberOrder.insert(g.Members, &member)
		}
	}
}

func (u *viewUpdater) remove(p *Port) {
	if n := u.network(p); n != nil {
		remote := remotePort(u.r, p)
		n.Remote = remoteOrder.remove(n.Remote, &remote)
		if !slices.ContainsFunc(n.Remote, func(o RemotePort) bool { return o.Tunnel == remote.Tunnel }) {
			n.Peers = peerOrder.remove(n.Peers, &remote.Tunnel)
		}
	}
	for _, g := range u.groups(p) {
		for _, member := range p.appendSources(nil) {
			g.Members = memberOrder.remove(g.Members, &member)
		}
	}
}

// network returns the network that lists a port as remote, ready to be edited; nil if none does.
func (u *viewUpdater) network(p *Port) *HostNetwork {
	n := u.view.Network(p.NetworkID)
	if n == nil || !p.Binding.Bound() {
		return nil
	}
	if topic := networkTopic(n.ID); !u.copied[topic] {
		n.Remote, n.Peers, u.copied[topic] = slices.Clone(n.Remote), slices.Clone(n.Peers), true
	}
	return n
}

// groups returns the groups that list a port as a member, ready to be edited.
func (u *viewUpdater) groups(p *Port) []*HostGroup {
	var groups []*HostGroup
	for _, id := range p.Groups {
		if !u.view.isRemoteGroup(id) {
			continue
		}
		g := u.view.Group(id)
		if topic := groupTopic(id); !u.copied[topic] {
			g.Members, u.copied[topic] = slices.Clone(g.Members), true
		}
		groups = append(groups, g)
	}
	return groups
}

// isRemoteGroup reports whether a rule of the view names the group, so that the view has its members.
func (v *HostView) isRemoteGroup(id structs.SecurityGroupID) bool {
	return slices.ContainsFunc(v.Groups, func(g HostGroup) bool {
		return slices.ContainsFunc(g.Rules, func(r SecurityGroupRule) bool { return r.RemoteGroupID == id })
	})
}
