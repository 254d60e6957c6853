package networks

import "github.com/kilonova-cloud/kilonova/nomadlike/structs"

// HostSession identifies the client of a host. Requests of an older session are KindConflict.
type HostSession struct {
	HostID structs.HostID `codec:"h"`
	Epoch  uint64         `codec:"e"`
}

// ReportPortsRequest is the message of Network.Report: ports whose state on the host has changed.
type ReportPortsRequest struct {
	HostSession
	Ports []PortReport `codec:"p"`
}

// WatchRequest opens the stream Network.Watch, whose messages are HostViewChanges. The first one
// starts from an empty view.
type WatchRequest struct {
	HostSession
	// Hosts set these three for servers of 0.2.0, which would otherwise send a reduced view. Nothing here reads them.
	Edits        bool `codec:"ed,omitempty"`
	Egress       bool `codec:"eg,omitempty"`
	Restrictions bool `codec:"rs,omitempty"`
	// NoPeers leaves out the ports of other hosts and the members of groups. It is for simulated hosts.
	NoPeers bool `codec:"np,omitempty"`
	// OnlyChecked leaves out the host's own ports that have no checks, except for subports and balancers. It is for
	// hosts of the fake driver.
	OnlyChecked bool `codec:"oc,omitempty"`
}

func (r *WatchRequest) wants(p *Port) bool {
	return !r.OnlyChecked || p.Member.Checked() || p.Parent != nil || p.BalancerID != ""
}
