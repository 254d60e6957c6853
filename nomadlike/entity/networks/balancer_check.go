package networks

import (
	"cmp"
	"math"
	"net/netip"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/internal/lazyregexp"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
)

// These texts become words in HAProxy's configuration, so they have no space, quote, backslash, # or $.
var (
	partIDForm = lazyregexp.New(`^[0-9a-z-]{1,36}$`)
	pathForm   = lazyregexp.New(`^/[A-Za-z0-9._~!&()*+,;=:@/?%-]{0,254}$`)
	codesForm  = lazyregexp.New(`^[1-5]\d\d(-[1-5]\d\d|(,[1-5]\d\d){0,15})$`)
)

func badValue(name string, value any, want string) error {
	return errorf(ReasonBadRequest, "Invalid input for field/attribute %s. Value: '%.80v'. Value should be %s.", name,
		value, want)
}

func oneOf(name, value string, choices ...string) error {
	if slices.Contains(choices, value) {
		return nil
	}
	return badValue(name, value, "one of: "+strings.Join(choices, ", "))
}

func between(name string, value, least, most int) error {
	if least <= value && value <= most {
		return nil
	}
	return errorf(ReasonBadRequest, "Invalid input for field/attribute %s. Value: '%d'. Value should be from %d to %d.",
		name, value, least, most)
}

func tooMany(what string, most int) error {
	return errorf(ReasonOverQuota, "Quota has been met for resources: a load balancer has at most %d %s.", most, what)
}

// check validates the parts of a balancer, and sets the subnets of its members. It accepts the members that old has,
// too, even if they are out of reach.
func (b *Balancer) check(r state.Reader, old *Balancer) error {
	switch {
	case len(b.Listeners) > MaxListeners:
		return tooMany("listeners", MaxListeners)
	case len(b.Pools) > MaxPools:
		return tooMany("pools", MaxPools)
	}
	ids := map[string]bool{}
	for part := range b.Parts() {
		if ids[part.ID] || !partIDForm.MatchString(part.ID) {
			return badValue("id", part.ID, "a new UUID")
		}
		ids[part.ID] = true
	}
	members := 0
	for i := range b.Pools {
		p := &b.Pools[i]
		members += len(p.Members) * max(1, len(b.ListenersOf(p)))
		if members > MaxMembers {
			return tooMany("members", MaxMembers)
		}
		if err := cmp.Or(p.check(), b.checkMembers(r, p, cmp.Or(old.Pool(p.ID), &Pool{}))); err != nil {
			return err
		}
	}
	for i := range b.Listeners {
		l := &b.Listeners[i]
		if err := b.checkListener(l); err != nil {
			return err
		}
		if slices.ContainsFunc(b.Listeners[:i], func(o Listener) bool { return o.Port == l.Port }) {
			return errorf(ReasonBalancerConflict, "Another listener on this Load Balancer is already using port %d.",
				l.Port)
		}
	}
	return nil
}

// ListenersOf returns the listeners that use a pool.
func (b *Balancer) ListenersOf(p *Pool) (all []*Listener) {
	for i := range b.Listeners {
		if b.Listeners[i].PoolID == p.ID {
			all = append(all, &b.Listeners[i])
		}
	}
	return all
}

func (b *Balancer) checkListener(l *Listener) error {
	err := cmp.Or(oneOf("protocol", l.Protocol, ProtocolTCP, ProtocolHTTP, ProtocolHTTPS),
		between("protocol_port", l.Port, 1, math.MaxUint16),
		between("timeout_client_data", l.Timeouts.ClientData, 0, math.MaxInt32),
		between("timeout_member_data", l.Timeouts.MemberData, 0, math.MaxInt32),
		between("timeout_member_connect", l.Timeouts.MemberConnect, 0, math.MaxInt32),
		between("timeout_tcp_inspect", l.Timeouts.Inspect, 0, math.MaxInt32))
	if l.ConnectionLimit != -1 {
		err = cmp.Or(err, between("connection_limit", l.ConnectionLimit, 1, MaxConnections))
	}
	if err != nil {
		return err
	}
	if len(l.Allowed) > maxAllowed {
		return tooMany("allowed_cidrs in a listener", maxAllowed)
	}
	for _, from := range l.Allowed {
		if !from.IsValid() || from.Addr().Is4() != b.VIP.Address.Is4() {
			return badValue("allowed_cidrs", from, "a prefix with the IP version of the VIP")
		}
	}
	switch p := b.Pool(l.PoolID); {
	case l.ForwardedFor && l.Protocol != ProtocolHTTP:
		return errorf(ReasonBadRequest, "insert_headers needs the protocol HTTP, and the listener has %s.", l.Protocol)
	case l.PoolID == "":
	case p == nil:
		return errorf(ReasonBalancerNotFound, "Pool %.80s not found.", l.PoolID)
	case !carries(l.Protocol, p.Protocol):
		return errorf(ReasonBadRequest, "Validation failure: The pool protocol '%s' is invalid while the listener "+
			"protocol is '%s'.", p.Protocol, l.Protocol)
	}
	return nil
}

// carries reports whether a listener with one protocol can use a pool with another.
func carries(listener, pool string) bool {
	switch pool {
	case ProtocolHTTP:
		return listener != ProtocolHTTPS
	case ProtocolTCP, ProtocolHTTPS:
		return listener != ProtocolHTTP
	}
	return true
}

func (p *Pool) check() error {
	err := cmp.Or(oneOf("protocol", p.Protocol, ProtocolTCP, ProtocolHTTP, ProtocolHTTPS, ProtocolProxy,
		ProtocolProxyV2),
		oneOf("lb_algorithm", p.Algorithm, RoundRobin, LeastConnections, SourceIP))
	if err != nil || p.Monitor == nil {
		return err
	}
	return p.Monitor.check()
}

func (m *Monitor) check() error {
	const day = 24 * 60 * 60
	err := cmp.Or(oneOf("type", m.Type, ProtocolTCP, ProtocolHTTP, ProtocolHTTPS),
		between("delay", m.Delay, 1, day), between("timeout", m.Timeout, 1, day),
		between("max_retries", m.Rise, 1, 10), between("max_retries_down", m.Fall, 1, 10))
	first, last, isRange := strings.Cut(m.Codes, "-")
	switch {
	case err != nil:
		return err
	case m.Type == ProtocolTCP && m.Method+m.Path+m.Codes != "":
		return errorf(ReasonBadRequest, "http_method, url_path and expected_codes are not valid for health monitors "+
			"of type TCP.")
	case m.Type == ProtocolTCP:
		return nil
	case !pathForm.MatchString(m.Path):
		return badValue("url_path", m.Path, "a path of up to 255 characters that begins with /, in percent-encoding")
	case !codesForm.MatchString(m.Codes) || (isRange && first > last):
		return badValue("expected_codes", m.Codes, "like 200, 200,202 or 200-204")
	}
	return oneOf("http_method", m.Method, "GET", "HEAD", "POST", "PUT", "DELETE", "TRACE", "OPTIONS", "PATCH",
		"CONNECT")
}

func (b *Balancer) checkMembers(r state.Reader, p, old *Pool) error {
	known := map[string]*PoolMember{}
	for i := range old.Members {
		known[old.Members[i].ID] = &old.Members[i]
	}
	seen := map[netip.AddrPort]bool{}
	for i := range p.Members {
		m := &p.Members[i]
		err := cmp.Or(between("protocol_port", m.Port, 1, math.MaxUint16), between("weight", m.Weight, 0, 256),
			between("monitor_port", m.MonitorPort, 0, math.MaxUint16))
		if err != nil {
			return err
		}
		at := netip.AddrPortFrom(m.Address, uint16(m.Port))
		if seen[at] {
			return errorf(ReasonBalancerConflict, "Duplicate member with address %s and protocol_port %d.", m.Address,
				m.Port)
		}
		seen[at] = true
		if was := known[m.ID]; was != nil && was.Address == m.Address && was.SubnetID == m.SubnetID {
			continue
		}
		if m.SubnetID == "" {
			m.SubnetID = b.subnetWith(r, m.Address)
		}
		if why := b.Refuses(r, m); why != "" {
			return errorf(ReasonBadRequest, "Invalid member address %s: %s.", m.Address, why)
		}
	}
	return nil
}
