package notification

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/event"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// StateChange selects the changes of an instance that send instance.update: Nova's
// notify_on_state_change.
type StateChange string

// Values of notify_on_state_change. NoUpdates disables instance.update altogether, as in Nova.
const (
	NoUpdates         StateChange = ""
	OnVMState         StateChange = "vm_state"
	OnVMAndTaskStates StateChange = "vm_and_task_state"
)

// Settings select which notifications are built.
type Settings struct {
	NotifyOnStateChange StateChange
	// UsagePeriod is the period of the usage audit. Payloads that describe the current, unfinished
	// period use it too. The zero value is a month, Nova's default.
	UsagePeriod instances.UsagePeriod
}

// Commits groups events by commit, that is by equal index.
func Commits(events []event.Event) [][]event.Event {
	var out [][]event.Event
	for begin := 0; begin < len(events); {
		end := begin + 1
		for end < len(events) && events[end].Index == events[begin].Index {
			end++
		}
		out = append(out, events[begin:end])
		begin = end
	}
	return out
}

// Wants returns the events that Translate needs. It selects all projects: when an administrator acts on
// an instance, the operation has the administrator's project, but the notification has the instance's.
func Wants() []event.Want {
	// The first two are for deleted instances.
	wants := []event.Want{{Table: "ports", ID: nomadlike.PortLeavesDevice}, {Table: "volume_attachments"}}
	for _, table := range slices.Sorted(maps.Keys(translators)) {
		wants = append(wants, event.Want{Table: table})
	}
	return wants
}

// Translate returns the notifications of one commit, in the order of its changes. Pass the events that
// Wants selects. The result depends only on the arguments; r supplies what the commit refers to but
// does not contain, such as host names and group members.
func Translate(s Settings, r state.Reader, commit []event.Event) []Notification {
	if !hasTranslator(commit) {
		return nil
	}
	c := &translation{settings: s, reader: r, commit: commit, cluster: settings.GetClusterSettings(r).ClusterID,
		written: map[string]int{}}
	for at := range commit {
		c.change(at)
	}
	return c.out
}

// hasTranslator reports whether any change of the commit can produce a notification. Most commits
// cannot, so this check saves reading the settings.
func hasTranslator(commit []event.Event) bool {
	for i := range commit {
		if translators[commit[i].Table] != nil {
			return true
		}
	}
	return false
}

// translation holds the state while one commit is translated.
type translation struct {
	settings Settings
	reader   state.Reader
	commit   []event.Event
	cluster  string
	written  map[string]int // number of writes so far, by entity and log index
	out      []Notification

	// The change being translated: its place in commit, and what its message ids are derived from.
	at       int
	entity   string
	index    uint64
	position int
}

// translators maps a state table to the function that translates its changes. Changes of other
// tables send nothing.
var translators = map[string]func(c *translation, e *event.Event){
	"operations":      operationChanged,
	"instances":       instanceChanged,
	"keypairs":        keypairChanged,
	"flavors":         flavorChanged,
	"host_aggregates": aggregateChanged,
	"server_groups":   serverGroupChanged,
	"hosts":           hostChanged,
	"usage_audits":    usageAudited,
	"image_cachings":  imageCachingChanged,
	"volume_traffic":  trafficMeasured,
}

// change translates the change at a position of the commit.
func (c *translation) change(at int) {
	e := &c.commit[at]
	translate := translators[e.Table]
	if translate == nil {
		return
	}
	// A deleted entity still has the ModifyIndex of its last write. The suffix keeps the message
	// ids of the deletion apart from those of that write.
	c.at, c.index, c.entity = at, modifyIndex(e.Entity), e.Table+"/"+key(e.Entity)
	if e.Deleted {
		c.entity += "/deleted"
	}
	id := fmt.Sprintf("%s/%d", c.entity, c.index)
	c.position = c.written[id]
	c.written[id]++
	translate(c, e)
}

type entity interface{ GetMeta() *structs.Meta }

// modifyIndex returns the log index of the entity's last write.
func modifyIndex(v any) uint64 {
	if e, ok := v.(entity); ok {
		return e.GetMeta().ModifyIndex
	}
	return 0
}

// key returns the entity's id within its table.
func key(v any) string {
	switch v := v.(type) {
	case *instances.Operation:
		return string(v.ID)
	case *instances.Instance:
		return string(v.ID)
	case *instances.Keypair:
		return string(v.UserID) + "/" + v.Name
	case *instances.Flavor:
		return string(v.ID)
	case *instances.Aggregate:
		return v.UUID
	case *instances.ServerGroup:
		return string(v.ID)
	case *instances.Host:
		return string(v.ID)
	case *instances.UsageAudit:
		return fmt.Sprintf("%d/%d/%s", v.Begin, v.End, v.HostID)
	case *instances.ImageCaching:
		return v.ID
	case *volumes.Traffic:
		return string(v.ID)
	}
	return ""
}

// entry returns the log entry of the first event. The entry of a deletion is not recorded; the
// entry of the next write in the commit is an upper bound.
func entry(events []event.Event) uint64 {
	for i := range events {
		if index := modifyIndex(events[i].Entity); !events[i].Deleted && index > 0 {
			return index
		}
	}
	return events[0].Index
}

// draft is a notification before the fields that all notifications share are filled in.
type draft struct {
	event     string
	publisher string
	payload   map[string]any
	when      structs.Time // time of the change; 0 if it has none, then the time at which the commit was seen
	subject   string       // distinguishes notifications with the same event type and change
	project   structs.ProjectID
	user      structs.UserID
	failed    bool
}

// emit completes a draft for the current change and appends it to the result.
func (c *translation) emit(t draft) {
	when, e := t.when, &c.commit[c.at]
	if when.IsZero() {
		when = e.At
	}
	about := c.entity
	if t.subject != "" {
		about += "/" + t.subject
	}
	n := Notification{EventType: t.event, Priority: Info, PublisherID: t.publisher, Timestamp: envelopeTime(when),
		Payload: t.payload, Index: e.Index, Entry: entry(c.commit[c.at:]),
		ProjectID: t.project, UserID: t.user, MessageID: messageID(c.cluster, about, c.index, c.position, t.event)}
	if t.failed {
		n.Priority = Error
	}
	if id := text(dataOf(t.payload)["uuid"]); strings.HasPrefix(t.event, "instance.") {
		if _, ins := c.instance(structs.InstanceID(id)); ins != nil {
			n.imageProps = ins.ImageProps
		}
	}
	c.out = append(c.out, n)
}

// Binaries of Nova that appear in publisher ids as BINARY:HOST. Events that happen on no host use
// apiHost in place of the host.
const (
	binaryAPI       = "nova-api"
	binaryCompute   = "nova-compute"
	binaryConductor = "nova-conductor"
	binaryScheduler = "nova-scheduler"

	apiHost = "kilonova"
)

func publisher(binary, host string) string {
	if host == "" {
		host = apiHost
	}
	return binary + ":" + host
}

// host returns a host from the state, or from the commit if the commit deleted it. It returns nil
// if the host is unknown.
func (c *translation) host(id structs.HostID) *instances.Host {
	if id == "" {
		return nil
	}
	if h := instances.GetHost(c.reader, id); h != nil {
		return h
	}
	for i := range c.commit {
		if h, ok := c.commit[i].Entity.(*instances.Host); ok && h.ID == id {
			return h
		}
	}
	return nil
}

// hostName returns the host's name, or its id if the host is unknown.
func (c *translation) hostName(id structs.HostID) string {
	if h := c.host(id); h != nil {
		return h.Name
	}
	return string(id)
}

// operation returns the operation as the commit left it, or nil.
func (c *translation) operation(id structs.OperationID) *instances.Operation {
	if id == "" {
		return nil
	}
	for i := range c.commit {
		if op, ok := c.commit[i].Entity.(*instances.Operation); ok && op.ID == id {
			return op
		}
	}
	return instances.GetOperation(c.reader, id)
}

// instance returns the instance before and after the log entry of the current change. An entry can
// write the instance several times: the first write after the change counts, or else the last one
// before it. If the entry did not write the instance, both results are its current state, or nil if
// it is deleted.
func (c *translation) instance(id structs.InstanceID) (before, after *instances.Instance) {
	found := -1
	for i := range c.commit {
		ins, ok := c.commit[i].Entity.(*instances.Instance)
		if !ok || ins.ID != id || c.commit[i].Deleted || ins.ModifyIndex != c.index {
			continue
		}
		found = i
		if i > c.at {
			break
		}
	}
	if found < 0 {
		ins := instances.GetInstance(c.reader, id)
		return ins, ins
	}
	after = c.commit[found].Entity.(*instances.Instance)
	if before, _ = c.commit[found].Before.(*instances.Instance); before == nil {
		before = after
	}
	return before, after
}
