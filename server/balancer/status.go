package balancer

import (
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
)

// The statuses, as Octavia names them. Error is both a provisioning and an operating status.
const (
	Active        = "ACTIVE"
	PendingCreate = "PENDING_CREATE"
	PendingUpdate = "PENDING_UPDATE"

	Online    = "ONLINE"
	Offline   = "OFFLINE"
	Degraded  = "DEGRADED"
	Draining  = "DRAINING"
	NoMonitor = "NO_MONITOR"
	Error     = "ERROR"
)

// Status says how a balancer is doing. Its methods return operating statuses.
type Status struct {
	// Provisioning is Active when the host has applied the last change. The parts have the same.
	Provisioning string
	// Reason says why the balancer may not work, without the name of its host; "" if it runs.
	Reason string

	rd      state.Reader
	b       *networks.Balancer
	down    []string
	started bool
}

// StatusOf returns the status of a balancer.
func StatusOf(rd state.Reader, b *networks.Balancer) *Status {
	report, ever := b.Report(rd)
	s := &Status{Provisioning: Active, rd: rd, b: b, started: report != nil}
	port := networks.GetPort(rd, b.PortID)
	switch {
	case port.Status == networks.PortError || !port.Binding.Bound():
		s.Provisioning, s.Reason = Error, "its host cannot connect its port"
	case !ever:
		s.Provisioning = PendingCreate
	case report == nil || report.Revision != b.Revision:
		s.Provisioning = PendingUpdate
	case report.Failure != "":
		s.Provisioning, s.Reason = Error, report.Failure
	}
	if report != nil {
		s.down = report.Down
	}
	if h := instances.GetHost(rd, port.Binding.HostID); h == nil || h.Status == instances.HostDown {
		s.Reason = "its host is down, and no other has taken it over"
	} else if port.AdminDown {
		s.Reason = "its port is disabled"
	}
	return s
}

// worst sums up the statuses of parts.
func worst(all []string) string {
	inService := slices.DeleteFunc(all, func(status string) bool { return status == Offline || status == Draining })
	switch {
	case len(inService) > 0 && !slices.ContainsFunc(inService, func(status string) bool { return status != Error }):
		return Error
	case slices.Contains(inService, Error) || slices.Contains(inService, Degraded):
		return Degraded
	}
	return Online
}

func (s *Status) off() bool { return s.b.AdminDown || !s.started }

// Balancer returns the status of the whole.
func (s *Status) Balancer() string {
	switch {
	case s.Reason != "":
		return Error
	case s.off():
		return Offline
	}
	var all []string
	for i := range s.b.Listeners {
		all = append(all, s.Listener(&s.b.Listeners[i]))
	}
	return worst(all)
}

// Listener returns the status of a listener.
func (s *Status) Listener(l *networks.Listener) string {
	switch p := s.b.Pool(l.PoolID); {
	case s.Reason != "":
		return Error
	case s.off() || l.AdminDown:
		return Offline
	case p == nil:
		return Online
	default:
		return worst([]string{s.Pool(p)})
	}
}

// serves reports whether HAProxy has the pool.
func (s *Status) serves(p *networks.Pool) bool {
	inService := func(l *networks.Listener) bool { return !l.AdminDown }
	return !s.off() && !p.AdminDown && slices.ContainsFunc(s.b.ListenersOf(p), inService)
}

// Pool returns the status of a pool.
func (s *Status) Pool(p *networks.Pool) string {
	if !s.serves(p) {
		return Offline
	}
	statuses, _ := s.Members(p)
	return worst(statuses)
}

// Monitor returns the status of a pool's monitor.
func (s *Status) Monitor(p *networks.Pool) string {
	if !s.serves(p) || p.Monitor.AdminDown {
		return Offline
	}
	return Online
}

// Members returns the status of each member of a pool, and the reason of each Error.
func (s *Status) Members(p *networks.Pool) (statuses, reasons []string) {
	serves, top := s.serves(p), p.TopRank()
	for i := range p.Members {
		m := &p.Members[i]
		status, reason := Online, ""
		_, fails := slices.BinarySearch(s.down, m.ID)
		switch refusal := s.b.Refuses(s.rd, m); {
		case !serves || m.AdminDown:
			status = Offline
		case refusal != "":
			status, reason = Error, "its address gets no connections: "+refusal
		case m.Rank < top || m.Weight == 0:
			status = Draining
		case p.Monitor == nil || p.Monitor.AdminDown:
			status = NoMonitor
		case fails && s.b.Job != "":
			status, reason = Error, "it accepts no connection"
		case fails:
			status, reason = Error, "it fails its check, or its security groups do not admit "+s.b.VIP.Address.String()
		}
		statuses, reasons = append(statuses, status), append(reasons, reason)
	}
	return statuses, reasons
}

// Serving returns how many members of a pool get new connections.
func (s *Status) Serving(p *networks.Pool) (count int) {
	statuses, _ := s.Members(p)
	for _, status := range statuses {
		if status == Online || status == NoMonitor {
			count++
		}
	}
	return count
}
