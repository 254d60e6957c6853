package scheduler

import (
	"fmt"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/moves"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// serverGroup has the requirements of a request's server group. policy is "" if the request has no
// group, or if the group was deleted.
type serverGroup struct {
	policy  instances.ServerGroupPolicy
	perHost int64                // maximum number of members per host, for anti-affinity
	others  instances.GroupHosts // including the placements of the running Place
	// followers is what the members need that must leave their hosts, and will join the others. It is zero
	// if an administrator has named the host.
	followers instances.Resources
}

// leads reports whether the request chooses the new host of an affinity group.
func (g *serverGroup) leads() bool {
	return len(g.others.Members) == 0 && g.followers != instances.Resources{}
}

func (s *Scheduler) serverGroup(r *Request) serverGroup {
	if r.ServerGroup == "" {
		return serverGroup{}
	}
	g := instances.GetServerGroup(s.reader, r.ServerGroup)
	if g == nil {
		return serverGroup{}
	}
	out := serverGroup{policy: g.Policy, perHost: g.PerHost()}
	for ins := range instances.GroupMembers(s.reader, g.ID) {
		if ins.ID == r.InstanceID {
			continue
		}
		hosts := moves.BindingHosts(s.reader, g, ins, s.heldHosts(ins))
		out.others.Add(hosts)
		if len(hosts) == 0 && ins.HostID != "" && r.Host == "" {
			out.followers = out.followers.Add(ResourcesWith(&ins.Flavor, ins.Assignment(s.reader)))
		}
	}
	return out
}

// antiAffinityFilter is Nova's ServerGroupAntiAffinityFilter. It refuses hosts that already have
// the maximum number of members.
type antiAffinityFilter struct{}

func (antiAffinityFilter) name() string { return "ServerGroupAntiAffinityFilter" }
func (antiAffinityFilter) applies(q *query) bool {
	return q.servers.policy == instances.PolicyAntiAffinity
}
func (antiAffinityFilter) pass(q *query, h *candidate) bool {
	return q.servers.others.Members[h.host.ID] < q.servers.perHost
}
func (antiAffinityFilter) why(q *query, h *candidate) string {
	return fmt.Sprintf("has %d of the members of server group %s, which allows %d", q.servers.others.Members[h.host.ID],
		q.ServerGroup, q.servers.perHost)
}

// affinityFilter is Nova's ServerGroupAffinityFilter. The host must have a member of the group
// that does not move, unless no member has a host yet. The new host of a group needs room for all of it.
type affinityFilter struct{}

func (affinityFilter) name() string { return "ServerGroupAffinityFilter" }
func (affinityFilter) applies(q *query) bool {
	return q.servers.policy == instances.PolicyAffinity && (len(q.servers.others.Members) > 0 || q.servers.leads())
}
func (affinityFilter) pass(q *query, h *candidate) bool {
	if q.servers.leads() {
		return q.Resources.Add(q.servers.followers).Fits(h.free)
	}
	return q.servers.others.Joins(h.host.ID)
}
func (affinityFilter) why(q *query, h *candidate) string {
	if q.servers.leads() {
		return fmt.Sprintf("has no room for all members of server group %s, which must follow", q.ServerGroup)
	}
	if q.servers.others.Members[h.host.ID] > 0 {
		return fmt.Sprintf("has only a member of server group %s whose move has not ended", q.ServerGroup)
	}
	return fmt.Sprintf("has no member of server group %s, whose members are elsewhere", q.ServerGroup)
}

// soft reports whether the group has a soft policy, which affects the weights of hosts.
func (g *serverGroup) soft() bool {
	return g.policy == instances.PolicySoftAffinity || g.policy == instances.PolicySoftAntiAffinity
}

// weighMembers sets the raw weights of Nova's ServerGroupSoftAffinityWeigher and
// ServerGroupSoftAntiAffinityWeigher for a request, and clears those of the previous one.
func (c *Cache) weighMembers(g *serverGroup) {
	for _, id := range c.weighed {
		c.setMemberWeights(id, 0, 0)
	}
	if c.weighed = c.weighed[:0]; !g.soft() {
		return
	}
	for id, n := range g.others.Members { // order-free: hosts are independent
		if c.weighed = append(c.weighed, id); g.policy == instances.PolicySoftAffinity {
			c.setMemberWeights(id, n, 0)
		} else {
			c.setMemberWeights(id, 0, -n)
		}
	}
}

func (c *Cache) setMemberWeights(id structs.HostID, affinity, antiAffinity int64) {
	if i, found := c.positions[id]; found {
		raw := &c.hosts[i].raw
		raw[weighSoftAffinity], raw[weighSoftAntiAffinity] = float64(affinity), float64(antiAffinity)
	}
}
