package native

import (
	"maps"
	"slices"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/moves"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/event"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/network"
	"github.com/kilonova-cloud/kilonova/server/notification"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// feed selects and converts the events of one stream.
type feed struct {
	caller  *policy.Caller
	network *network.Service
	tables  map[string]bool
	all     bool // projects
	rows    bool // instances and hosts are rows
	merge   bool // a line has only the newest event of each entity
}

func (f *feed) covers(p structs.ProjectID) bool { return f.all || p == f.caller.ProjectID }

// wants selects the events for the stream. It leaves out most of those that the caller may not see, so that
// they do not wake the stream; views decides on the rest.
func (f *feed) wants() (wants []event.Want) {
	project, admin := projectKey(f.caller.ProjectID, f.all), f.caller.IsAdmin()
	shares := event.Want{Table: "network_shares"}
	for _, name := range slices.Sorted(maps.Keys(f.tables)) {
		own, shared := event.Want{Table: name, Project: project}, event.Want{Table: name, ID: nomadlike.Shared}
		switch {
		case name == notificationsTable:
			wants = append(wants, notification.Wants()...)
		case name == "instances" && f.rows:
			wants = append(wants, instanceRowEvents(project)...)
		case name == "hosts" && admin && f.rows:
			wants = append(wants, hostRowEvents()...)
		case (name == "hosts" || name == "drains") && admin:
			wants = append(wants, event.Want{Table: name})
		case name == "networks": // an event does not tell with whom its entity is shared
			wants = append(wants, event.Want{Table: name}, event.Want{Table: "subnets"}, shares)
		case name == "security_groups":
			wants = append(wants, event.Want{Table: name}, shares)
		case name == "images":
			wants = append(wants, own, shared, event.Want{Table: "image_members", Project: project})
		case name == "floating_ips":
			wants = append(wants, own, event.Want{Table: "ports", Project: project})
		default: // hosts, drains and evaluations have no project, so a project selects none of them
			wants = append(wants, own)
		}
	}
	return wants
}

// line collects the views of one line, the newest first.
type line struct {
	*feed
	st    state.Reader
	views []eventView
	has   map[entityKey]bool // nil unless the feed merges
}

type entityKey struct {
	table string
	id    any
}

// views returns the changes that the caller may see. st must not be older than the events.
func (f *feed) views(st state.Reader, events []event.Event) []eventView {
	l := line{feed: f, st: st}
	if f.merge {
		l.has = map[entityKey]bool{}
	}
	for n := len(events) - 1; n >= 0; n-- {
		l.addDependents(&events[n])
		l.addEntity(&events[n])
	}
	slices.Reverse(l.views)
	return l.views
}

// add calls convert if the line needs an entity, and adds the view unless it is nil.
func (l *line) add(table string, id any, convert func() (view any, deleted bool)) {
	key := entityKey{table, id}
	if !l.tables[table] || l.has[key] {
		return
	}
	if view, deleted := convert(); view != nil {
		l.views = append(l.views, eventView{table, deleted, view})
		if l.merge {
			l.has[key] = true
		}
	}
}

func (l *line) addEntity(e *event.Event) {
	var id any
	if l.merge {
		id = entityID(e.Entity)
	}
	l.add(e.Table, id, func() (any, bool) {
		switch {
		case l.rows && e.Table == "instances":
			return l.instanceRow(e.Entity.(*instances.Instance).ID, e.Entity.(*instances.Instance))
		case l.rows && e.Table == "hosts":
			return l.hostRow(e.Entity.(*instances.Host).ID, e.Entity.(*instances.Host))
		case streamed[e.Table] != nil:
			return streamed[e.Table](e.Entity, l.caller, l.all), e.Deleted
		case e.Deleted:
			return l.resourceChange(l.st, e.Before, nil)
		}
		return l.resourceChange(l.st, e.Before, e.Entity)
	})
}

// addDependents adds the entities whose views an event of another table changes.
func (l *line) addDependents(e *event.Event) {
	host := func(id structs.HostID) {
		if l.rows {
			l.add("hosts", id, func() (any, bool) { return l.hostRow(id, nil) })
		}
	}
	switch v := e.Entity.(type) {
	case *instances.HostUsage:
		host(v.HostID)
	case *moves.Drain:
		host(v.HostID)
	case *images.ImageMember:
		l.add("images", v.ImageID, func() (any, bool) { return l.sharingChange(l.st, v, e.Deleted) })
	case *networks.Share:
		l.addShared(v, e.Before)
	case *networks.Subnet:
		if n := networks.GetNetwork(l.st, v.NetworkID); n != nil {
			l.add("networks", n.ID, func() (any, bool) { return l.resourceChange(l.st, nil, n) })
		}
	case *networks.Port:
		if old, ok := e.Before.(*networks.Port); ok && old.Status != v.Status && l.tables["floating_ips"] {
			for ip := range networks.PortFloatingIPs(l.st, v.ID) {
				l.add("floating_ips", ip.ID, func() (any, bool) { return l.resourceChange(l.st, nil, ip) })
			}
		}
	}
	if l.rows && l.tables["instances"] {
		if nomadlike.ChangesReachability(*e) {
			for i := range instances.InstancesOnHost(l.st, e.Entity.(*instances.Host).ID) {
				l.add("instances", i.ID, func() (any, bool) { return l.instanceRow(i.ID, nil) })
			}
		}
		now := e.Entity
		if e.Deleted {
			now = nil
		}
		networks.Readdressed(l.st, e.Before, now, func(device string) {
			id := structs.InstanceID(device)
			l.add("instances", id, func() (any, bool) { return l.instanceRow(id, nil) })
		})
	}
}

// instanceRow returns the current row of an instance. last, which may be nil, replaces a record that is gone.
func (l *line) instanceRow(id structs.InstanceID, last *instances.Instance) (view any, deleted bool) {
	i := instances.GetInstance(l.st, id)
	if i == nil {
		i, deleted = last, true
	}
	if i == nil || !l.covers(i.ProjectID) {
		return nil, false
	}
	return instanceRow(l.st, i, l.caller.IsAdmin()), deleted || i.Deleted()
}

// hostRow is instanceRow for a host.
func (l *line) hostRow(id structs.HostID, last *instances.Host) (view any, deleted bool) {
	h := instances.GetHost(l.st, id)
	if h == nil {
		h, deleted = last, true
	}
	if h == nil || !l.caller.IsAdmin() {
		return nil, false
	}
	return hostRow(l.st, h), deleted
}

func viewDrainRow(v any, c *policy.Caller, _ bool) any {
	if d, ok := v.(*moves.Drain); ok && c.IsAdmin() {
		return api.DrainRow{HostID: string(d.HostID), Status: string(d.Status)}
	}
	return nil
}

// entityID returns what the versions of a streamed entity have in common.
func entityID(entity any) any {
	switch v := entity.(type) {
	case *instances.Instance:
		return v.ID
	case *instances.Operation:
		return v.ID
	case *instances.Evaluation:
		return v.ID
	case *instances.Host:
		return v.ID
	case *instances.Claim:
		return [...]any{v.InstanceID, v.HostID}
	case *moves.Drain:
		return v.HostID
	case *jobs.Job:
		return v.Key
	case *jobs.Slot:
		return [...]any{v.Key, v.Run, v.Group, v.Index}
	case *jobs.Deployment:
		return [...]any{v.Key, v.Version}
	case *jobs.Run:
		return [...]any{v.Key, v.Number}
	case *networks.Network:
		return v.ID
	case *networks.Port:
		return v.ID
	case *networks.FloatingIP:
		return v.ID
	case *networks.Router:
		return v.ID
	case *networks.SecurityGroup:
		return v.ID
	case *images.Image:
		return v.ID
	case *volumes.Volume:
		return v.ID
	case *volumes.Snapshot:
		return v.ID
	case *backups.Backup:
		return v.ID
	case *backups.Policy:
		return v.ID
	}
	return entity // a pointer, so that no event replaces another
}
