package instances

import (
	"fmt"
	"iter"

	"github.com/kilonova-cloud/kilonova/internal/oldfault"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// ServerGroupPolicy says how a server group's instances are to be placed.
type ServerGroupPolicy string

// Nova's policies: the hard ones refuse hosts, the soft ones prefer some.
const (
	PolicyAffinity         ServerGroupPolicy = "affinity"
	PolicyAntiAffinity     ServerGroupPolicy = "anti-affinity"
	PolicySoftAffinity     ServerGroupPolicy = "soft-affinity"
	PolicySoftAntiAffinity ServerGroupPolicy = "soft-anti-affinity"
)

// ServerGroup is a group of instances with a policy for their placement. Its members are the
// instances that name it and are not deleted.
type ServerGroup struct {
	structs.Meta
	ID        structs.ServerGroupID `codec:"id"`
	Num       int64                 `codec:"num"` // the order of their making
	ProjectID structs.ProjectID     `codec:"p"`
	UserID    structs.UserID        `codec:"u"`
	Name      string                `codec:"name"`
	Policy    ServerGroupPolicy     `codec:"pol"`
	// of anti-affinity: how many members may share a host; 0 is 1, and that no rule was given
	MaxPerHost int64        `codec:"max,omitempty"`
	CreatedAt  structs.Time `codec:"created"`
}

// PerHost is how many members of an anti-affinity group a host may have.
func (g *ServerGroup) PerHost() int64 { return max(1, g.MaxPerHost) }

// ServerGroupCreateRequest makes a group within the quota of its project and of its user.
type ServerGroupCreateRequest struct {
	Group ServerGroup `codec:"g"`
}

// ServerGroupDeleteRequest removes a group; an unknown one is KindNotFound. Its members stay as
// they are.
type ServerGroupDeleteRequest struct {
	ID structs.ServerGroupID `codec:"id"`
}

var serverGroupTable = state.NewTable("server_groups", func(v *ServerGroup) []string { return []string{string(v.ID)} },
	state.NewIndex("project", func(v *ServerGroup, keys *state.Keys) {
		keys.Add(string(v.ProjectID), state.Ascending(v.Num))
	}))

// GetServerGroup returns a group by id, or nil.
func GetServerGroup(r state.Reader, id structs.ServerGroupID) *ServerGroup {
	return serverGroupTable.Get(r, string(id))
}

// ServerGroups iterates over a project's groups in the order of their making.
func ServerGroups(r state.Reader, p structs.ProjectID) iter.Seq[*ServerGroup] {
	return serverGroupTable.Scan(r, "project", string(p))
}

// AllServerGroups iterates over all projects' groups, by id.
func AllServerGroups(r state.Reader) iter.Seq[*ServerGroup] { return serverGroupTable.All(r) }

// GroupMembers iterates over the instances of a group that are not deleted, in the order of their
// making.
func GroupMembers(r state.Reader, id structs.ServerGroupID) iter.Seq[*Instance] {
	return instanceTable.Scan(r, "group", string(id))
}

// PutServerGroup writes a group. A new one gets its number.
func PutServerGroup(t *state.Txn, v *ServerGroup) {
	if v.Num == 0 {
		v.Num = t.NextNum("server_groups")
	}
	serverGroupTable.Put(t, v)
}

// DeleteServerGroup removes a group and returns it, or nil.
func DeleteServerGroup(t *state.Txn, id structs.ServerGroupID) *ServerGroup {
	return serverGroupTable.Delete(t, string(id))
}

func groupNotFound(kind structs.Kind, id structs.ServerGroupID) error {
	return structs.Errorf(kind, "Instance group %s could not be found.", id)
}

// ServerGroupCreate makes a server group within the quota of its project and of its user.
var ServerGroupCreate = fsm.Register(35, "server-group-create",
	func(tx *state.Txn, r *ServerGroupCreateRequest) (*ServerGroup, error) {
		g := &r.Group
		if again := GetServerGroup(tx, g.ID); again != nil {
			return again, nil // proposed again by someone who did not learn that it was applied
		}
		for _, whose := range []structs.UserID{"", g.UserID} {
			if whose != "" && GetQuota(tx, g.ProjectID, whose) == nil {
				continue
			}
			if limit := UserQuotaLimits(tx, g.ProjectID, whose).ServerGroups; limit >= 0 &&
				ServerGroupCount(tx, g.ProjectID, whose) >= limit {
				return nil, structs.Errorf(structs.KindQuota, "Quota exceeded, too many server groups.")
			}
		}
		PutServerGroup(tx, g)
		return g, nil
	})

// ServerGroupDelete removes a server group. Its members stay.
var ServerGroupDelete = fsm.RegisterOnce(36, "server-group-delete",
	func(tx *state.Txn, r *ServerGroupDeleteRequest) (fsm.None, error) {
		if DeleteServerGroup(tx, r.ID) == nil {
			return fsm.None{}, groupNotFound(structs.KindNotFound, r.ID)
		}
		return fsm.None{}, nil
	})

// GroupTakes refuses n new instances where their group is gone, or would have more members of their
// user than the quota allows.
func GroupTakes(tx *state.Txn, model *Instance, n int) error {
	id := model.ServerGroupID
	if id == "" {
		return nil
	}
	if GetServerGroup(tx, id) == nil {
		return groupNotFound(structs.KindInvalid, id)
	}
	have := int64(0)
	for m := range GroupMembers(tx, id) {
		if m.UserID == model.UserID {
			have++
		}
	}
	if limit := UserQuotaLimits(tx, model.ProjectID, model.UserID).ServerGroupMembers; limit >= 0 && have+
		int64(n) > limit {
		return structs.Errorf(structs.KindQuota, "Quota exceeded, too many servers in group")
	}
	return nil
}

// HeldHosts returns the hosts on which the instance is, or may be when its move has succeeded, has
// failed or is reverted.
func (i *Instance) HeldHosts(r state.Reader) (hosts []structs.HostID) {
	if i.HostID != "" {
		hosts = append(hosts, i.HostID)
	}
	for c := range Claims(r, i.ID) {
		if c.HostID != i.HostID && !oldfault.On(oldfault.GroupsMissMoves) {
			hosts = append(hosts, c.HostID)
		}
	}
	return hosts
}

// GroupHosts counts members of a server group by host. The zero value has none.
type GroupHosts struct {
	// Members counts a member that moves on both of its hosts.
	Members map[structs.HostID]int64
	settled map[structs.HostID]bool // the host has a member that does not move
}

// Add counts a member that holds the hosts.
func (g *GroupHosts) Add(hosts []structs.HostID) {
	if g.Members == nil {
		g.Members, g.settled = map[structs.HostID]int64{}, map[structs.HostID]bool{}
	}
	for _, h := range hosts {
		g.Members[h]++
		g.settled[h] = g.settled[h] || len(hosts) == 1
	}
}

// Joins reports whether one more member on the host keeps the policy affinity, however the moves of
// the others end.
func (g *GroupHosts) Joins(h structs.HostID) bool { return len(g.Members) == 0 || g.settled[h] }

// GroupRefuses returns why an instance's server group does not let it onto a host, or "". It is for
// the plan applier, because two placements can each be right alone. binding returns those of a member's
// held hosts that count for the group.
func GroupRefuses(tx *state.Txn, ins *Instance, h *Host,
	binding func(state.Reader, *ServerGroup, *Instance, []structs.HostID) []structs.HostID) string {
	if ins.ServerGroupID == "" {
		return ""
	}
	g := GetServerGroup(tx, ins.ServerGroupID)
	if g == nil || g.Policy != PolicyAffinity && g.Policy != PolicyAntiAffinity {
		return ""
	}
	var others GroupHosts
	countsMoves := settings.Reached(tx, fsm.FormatCertificates)
	for m := range GroupMembers(tx, g.ID) {
		switch {
		case m.ID == ins.ID:
		case countsMoves:
			others.Add(binding(tx, g, m, m.HeldHosts(tx)))
		case m.HostID != "":
			others.Add([]structs.HostID{m.HostID})
		}
	}
	switch here := others.Members[h.ID]; {
	case g.Policy == PolicyAntiAffinity && here >= g.PerHost():
		return fmt.Sprintf("the host has %d of the members of server group %s by now, which allows %d", here, g.ID,
			g.PerHost())
	case g.Policy == PolicyAffinity && !others.Joins(h.ID):
		return fmt.Sprintf("the members of server group %s are on another host by now", g.ID)
	}
	return ""
}
