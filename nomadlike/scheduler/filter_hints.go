package scheduler

import (
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// hints has the scheduler hints that filters read. Other hints are ignored.
type hints struct {
	same, different           []structs.InstanceID
	sameHosts, differentHosts []structs.HostID // hosts of these instances
	near                      string           // build_near_host_ip
	net                       netip.Prefix     // network of near and cidr; invalid if they are
	query                     any              // decoded query for JsonFilter; nil if there is none
	badQuery                  bool
}

// parseHints parses the hints. It ignores values of the wrong type, which the API has refused
// before. An invalid query, however, makes JsonFilter refuse every host.
func (s *Scheduler) parseHints(raw []byte) hints {
	var in map[string]json.RawMessage // a struct would take names in another case, which no schema checks
	var h hints
	if json.Unmarshal(raw, &in) != nil {
		return h
	}
	h.same, h.sameHosts = s.locate(oneOrMore(in["same_host"]))
	h.different, h.differentHosts = s.locate(oneOrMore(in["different_host"]))
	for _, id := range h.different {
		if ins := instances.GetInstance(s.reader, id); ins != nil && !ins.Deleted() {
			h.differentHosts = append(h.differentHosts, s.heldHosts(ins)...)
		}
	}
	if ips := oneOrMore(in["build_near_host_ip"]); len(ips) > 0 {
		h.near = ips[0]
		h.net = near(h.near, oneOrMore(in["cidr"]))
	}
	if q := strings.TrimSpace(string(in["query"])); q != "" && q != "null" && q != `""` {
		h.query, h.badQuery = parseQuery(in["query"])
	}
	return h
}

// oneOrMore decodes a JSON string or a list of strings. It returns nil for other values.
func oneOrMore(raw []byte) (list []string) {
	var one string
	if json.Unmarshal(raw, &one) == nil && one != "" {
		return []string{one}
	}
	if json.Unmarshal(raw, &list) != nil {
		return nil
	}
	return list
}

// locate returns the ids as instance ids, and the hosts of these instances.
func (s *Scheduler) locate(ids []string) (all []structs.InstanceID, hosts []structs.HostID) {
	for _, id := range ids {
		all = append(all, structs.InstanceID(id))
		if h := s.hostOf(structs.InstanceID(id)); h != "" {
			hosts = append(hosts, h)
		}
	}
	return all, hosts
}

// near returns the network of an address. The prefix length is 24 unless cidr has one.
func near(ip string, cidr []string) netip.Prefix {
	bits := "/24"
	if len(cidr) > 0 && cidr[0] != "" {
		bits = "/" + strings.TrimPrefix(cidr[0], "/")
	}
	p, err := netip.ParsePrefix(ip + bits)
	if err != nil {
		return netip.Prefix{}
	}
	return p.Masked()
}

// sameHostFilter is Nova's SameHostFilter. At least one instance of the hint same_host must be on
// the host.
type sameHostFilter struct{}

func (sameHostFilter) name() string          { return "SameHostFilter" }
func (sameHostFilter) applies(q *query) bool { return len(q.hints.same) > 0 }
func (sameHostFilter) pass(q *query, h *candidate) bool {
	return slices.Contains(q.hints.sameHosts, h.host.ID)
}
func (sameHostFilter) why(q *query, _ *candidate) string {
	return fmt.Sprintf("has none of the instances %s", join(q.hints.same))
}

// differentHostFilter is Nova's DifferentHostFilter. No instance of the hint different_host may be
// on the host, or move to or from it.
type differentHostFilter struct{}

func (differentHostFilter) name() string          { return "DifferentHostFilter" }
func (differentHostFilter) applies(q *query) bool { return len(q.hints.different) > 0 }
func (differentHostFilter) pass(q *query, h *candidate) bool {
	return !slices.Contains(q.hints.differentHosts, h.host.ID)
}
func (differentHostFilter) why(q *query, _ *candidate) string {
	return fmt.Sprintf("has one of the instances %s", join(q.hints.different))
}

func join(ids []structs.InstanceID) string {
	s := make([]string, len(ids))
	for i, id := range ids {
		s[i] = string(id)
	}
	return strings.Join(s, ", ")
}

// simpleCIDRAffinityFilter is Nova's SimpleCIDRAffinityFilter. The host's address must be in the
// network of the hints build_near_host_ip and cidr. If that network is invalid, all hosts are
// refused.
type simpleCIDRAffinityFilter struct{}

func (simpleCIDRAffinityFilter) name() string          { return "SimpleCIDRAffinityFilter" }
func (simpleCIDRAffinityFilter) applies(q *query) bool { return q.hints.near != "" }
func (simpleCIDRAffinityFilter) pass(q *query, h *candidate) bool {
	a, err := netip.ParseAddr(hostIP(h.host))
	return err == nil && q.hints.net.Contains(a.Unmap())
}
func (simpleCIDRAffinityFilter) why(q *query, h *candidate) string {
	if !q.hints.net.IsValid() {
		return fmt.Sprintf("the hints build_near_host_ip %q and cidr are not a valid network", q.hints.near)
	}
	return fmt.Sprintf("%s is not in %s", hostIP(h.host), q.hints.net)
}
