package networks

import (
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// BalancerDevicePrefix begins the name of a balancer's device.
const BalancerDevicePrefix = "knl"

// HostBalancer is a balancer as its host runs it. It has only the parts that are in service, and of their common
// attributes only the ids.
type HostBalancer struct {
	Revision int64 `codec:"rev"`
	// Generation is higher than that of every host that had the VIP before.
	Generation uint64         `codec:"gen"`
	VIP        FixedIP        `codec:"vip"`
	Listeners  []HostListener `codec:"l,omitempty"`
}

// HostListener is a listener with its pool, which is empty if it has none.
type HostListener struct {
	Listener Listener `codec:"l"`
	Pool     Pool     `codec:"p"`
}

// hostBalancer returns the balancer of a port, or nil.
func hostBalancer(r state.Reader, p *Port) *HostBalancer {
	if p.BalancerID == "" {
		return nil
	}
	b := GetBalancer(r, p.BalancerID)
	h := &HostBalancer{Revision: b.Revision, Generation: b.PlacedAt, VIP: b.VIP}
	for _, l := range b.Listeners {
		if b.AdminDown || l.AdminDown {
			continue
		}
		l.Part = Part{ID: l.ID}
		h.Listeners = append(h.Listeners, HostListener{l, b.hostPool(r, b.Pool(l.PoolID))})
	}
	return h
}

func (b *Balancer) hostPool(r state.Reader, p *Pool) Pool {
	if p == nil || p.AdminDown {
		return Pool{}
	}
	h := Pool{Protocol: p.Protocol, Algorithm: p.Algorithm, Sticky: p.Sticky}
	if p.Monitor != nil && !p.Monitor.AdminDown {
		h.Monitor = new(*p.Monitor)
		h.Monitor.Part = Part{}
	}
	top := p.TopRank()
	for _, m := range p.Members {
		if !m.AdminDown && m.Rank == top && b.Refuses(r, &m) == "" {
			m.Part = Part{ID: m.ID}
			h.Members = append(h.Members, m)
		}
	}
	return h
}

// BalancerReport is what a host has found of a balancer.
type BalancerReport struct {
	Revision int64 `codec:"rev"` // that it has applied, or failed to
	// Failure says why the balancer does not run with that revision.
	Failure string `codec:"f,omitempty"`
	// Down has the ids of the members that fail their checks, sorted.
	Down []string `codec:"d,omitempty"`
}

// Equal reports whether two reports say the same. Either may be nil.
func (r *BalancerReport) Equal(o *BalancerReport) bool {
	if r == nil || o == nil {
		return r == o
	}
	return r.Revision == o.Revision && r.Failure == o.Failure && slices.Equal(r.Down, o.Down)
}

// BalancerState is the last report about a balancer. It is a record of its own, so that a report does not
// conflict with a user's change.
type BalancerState struct {
	structs.Meta
	ID         structs.BalancerID `codec:"id"`
	Generation uint64             `codec:"g"` // of the port's binding
	Report     BalancerReport     `codec:"r"`
}

var balancerStateTable = state.NewTable("balancer_states",
	func(v *BalancerState) []string { return []string{string(v.ID)} })

// Report returns what the balancer's present host has reported, or nil. ever says whether any host has.
func (b *Balancer) Report(r state.Reader) (report *BalancerReport, ever bool) {
	s := balancerStateTable.Get(r, string(b.ID))
	if s == nil || s.Generation != GetPort(r, b.PortID).Binding.Generation {
		return nil, s != nil
	}
	return &s.Report, true
}

// hasBalancerNews reports whether a report has something about the balancer of a port that the state lacks.
func (report *PortReport) hasBalancerNews(r state.Reader, host structs.HostID, p *Port) bool {
	if report.Balancer == nil || p.BalancerID == "" || p.Binding.HostID != host ||
		p.Binding.Generation != report.Generation {
		return false
	}
	known, _ := GetBalancer(r, p.BalancerID).Report(r)
	return !known.Equal(report.Balancer)
}

// ListenerStats counts the traffic of a listener.
type ListenerStats struct {
	Active      int64 `codec:"a,omitempty"` // connections
	Connections int64 `codec:"c,omitempty"`
	BytesIn     int64 `codec:"i,omitempty"`
	BytesOut    int64 `codec:"o,omitempty"`
	Errors      int64 `codec:"e,omitempty"` // in requests
}

// Plus returns the sum of two counts.
func (s ListenerStats) Plus(o ListenerStats) ListenerStats {
	return ListenerStats{s.Active + o.Active, s.Connections + o.Connections, s.BytesIn + o.BytesIn,
		s.BytesOut + o.BytesOut, s.Errors + o.Errors}
}
