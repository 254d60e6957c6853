package notification

import (
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/event"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// emitStartAndEnd sends the start and end notifications of a change that the API makes in one
// commit.
func (c *translation) emitStartAndEnd(action string, begin, done map[string]any, when structs.Time,
	user structs.UserID) {
	for _, p := range []struct {
		phase   string
		payload map[string]any
	}{{".start", begin}, {".end", done}} {
		c.emit(draft{event: action + p.phase, publisher: publisher(binaryAPI, ""), payload: p.payload, when: when,
			user: user})
	}
}

// generatedMark ends the comment of public keys that the API generated.
const generatedMark = "Generated-by-Nova"

func keypairPayload(k *instances.Keypair) map[string]any {
	return object("KeypairPayload", "1.0", map[string]any{"user_id": string(k.UserID), "name": k.Name,
		"fingerprint": orNil(k.Fingerprint),
		"public_key":  orNil(k.PublicKey), "type": k.Type})
}

func keypairChanged(c *translation, e *event.Event) {
	k, ok := e.Entity.(*instances.Keypair)
	switch {
	case !ok:
	case e.Deleted:
		c.emitStartAndEnd("keypair.delete", keypairPayload(k), keypairPayload(k), 0, k.UserID)
	case e.Before == nil:
		begun, action := *k, "keypair.import"
		begun.Fingerprint = ""
		if strings.HasSuffix(strings.TrimSpace(k.PublicKey), generatedMark) {
			begun.PublicKey, action = "", "keypair.create"
		}
		c.emitStartAndEnd(action, keypairPayload(&begun), keypairPayload(k), k.CreatedAt, k.UserID)
	}
}

// flavorPayload serializes a flavor. Pass nil for projects where Nova does not load them.
func flavorPayload(f *instances.Flavor, projects any) map[string]any {
	return object("FlavorPayload", "1.4", map[string]any{"flavorid": string(f.ID), "name": f.Name, "vcpus": f.VCPUs,
		"memory_mb": f.MemoryMiB, "root_gb": f.RootGiB,
		"ephemeral_gb": f.EphemeralGiB, "swap": f.SwapMiB, "rxtx_factor": f.RxTxFactor, "is_public": f.Public,
		"description": orNull(f.Description),
		"extra_specs": stringMap(f.ExtraSpecs), "disabled": false, "vcpu_weight": 0, "projects": projects})
}

func flavorChanged(c *translation, e *event.Event) {
	f, ok := e.Entity.(*instances.Flavor)
	if !ok {
		return
	}
	t := draft{event: "flavor.update", publisher: publisher(binaryAPI, ""),
		payload: flavorPayload(f, stringList(f.Projects)), when: f.UpdatedAt}
	switch {
	case e.Deleted:
		t.event, t.payload, t.when = "flavor.delete", flavorPayload(f, nil), 0
	case e.Before == nil:
		t.event, t.when = "flavor.create", f.CreatedAt
	}
	c.emit(t)
}

// aggregatePayload serializes an aggregate with the names of its hosts.
func (c *translation) aggregatePayload(a *instances.Aggregate) map[string]any {
	hosts := make([]any, len(a.Hosts))
	for i, id := range a.Hosts {
		hosts[i] = c.hostName(id)
	}
	return object("AggregatePayload", "1.1", map[string]any{"id": int64(a.ID), "uuid": a.UUID, "name": a.Name,
		"metadata": stringMap(a.Metadata), "hosts": hosts})
}

func aggregateChanged(c *translation, e *event.Event) {
	a, ok := e.Entity.(*instances.Aggregate)
	if !ok {
		return
	}
	is := c.aggregatePayload(a)
	before, _ := e.Before.(*instances.Aggregate)
	switch {
	case e.Deleted:
		c.emitStartAndEnd("aggregate.delete", is, is, 0, "")
		return
	case before == nil: // Nova has neither id nor hosts at the start of the creation
		begun := c.aggregatePayload(a)
		data := begun[keyData].(map[string]any)
		data["id"], data["hosts"] = nil, nil
		c.emitStartAndEnd("aggregate.create", begun, is, a.CreatedAt, "")
		return
	}
	was := c.aggregatePayload(before)
	if before.Name != a.Name { // Nova's start notification already has the new name
		begun := c.aggregatePayload(before)
		begun[keyData].(map[string]any)["name"] = a.Name
		c.emitStartAndEnd("aggregate.update_prop", begun, is, a.UpdatedAt, "")
	}
	if !maps.Equal(before.Metadata, a.Metadata) {
		c.emitStartAndEnd("aggregate.update_metadata", was, is, a.UpdatedAt, "")
	}
	switch {
	case len(a.Hosts) > len(before.Hosts):
		c.emitStartAndEnd("aggregate.add_host", was, is, 0, "")
	case !slices.Equal(a.Hosts, before.Hosts):
		c.emitStartAndEnd("aggregate.remove_host", was, is, 0, "")
	}
}

func serverGroupPayload(g *instances.ServerGroup, members []any) map[string]any {
	rules := map[string]any{}
	if g.MaxPerHost > 0 {
		rules["max_server_per_host"] = strconv.FormatInt(g.MaxPerHost, 10)
	}
	return object("ServerGroupPayload", "1.1", map[string]any{
		"uuid": string(g.ID), "name": g.Name, "project_id": string(g.ProjectID), "user_id": string(g.UserID),
		"policies": []any{string(g.Policy)}, "policy": string(g.Policy), "rules": rules, "members": members,
		"hosts": nil})
}

func serverGroupChanged(c *translation, e *event.Event) {
	g, ok := e.Entity.(*instances.ServerGroup)
	t := draft{publisher: publisher(binaryAPI, "")}
	switch {
	case !ok:
		return
	case e.Deleted:
		t.event, t.payload = "server_group.delete", serverGroupPayload(g, c.members(g.ID, c.commit[c.at].Index))
	case e.Before == nil:
		t.event, t.when, t.payload = "server_group.create", g.CreatedAt, serverGroupPayload(g, []any{})
	default:
		return
	}
	t.project, t.user = g.ProjectID, g.UserID
	c.emit(t)
}

// members returns the group's members that were created up to a log index.
func (c *translation) members(id structs.ServerGroupID, createdBy uint64) []any {
	list := []any{}
	for ins := range instances.GroupMembers(c.reader, id) {
		if ins.CreateIndex <= createdBy {
			list = append(list, string(ins.ID))
		}
	}
	return list
}

func (c *translation) emitMemberAdded(ins *instances.Instance) {
	g := instances.GetServerGroup(c.reader, ins.ServerGroupID)
	if g == nil {
		return
	}
	c.emit(draft{event: "server_group.add_member", publisher: publisher(binaryAPI, ""),
		payload: serverGroupPayload(g, c.members(g.ID, ins.CreateIndex)),
		when:    ins.CreatedAt, project: g.ProjectID, user: g.UserID})
}

// serviceVersion is the version of Nova's compute service that these notifications match.
const serviceVersion = 73

func servicePayload(h *instances.Host) map[string]any {
	return object("ServiceStatusPayload", "1.1", map[string]any{
		"uuid": string(h.ID), "host": h.Name, "binary": binaryCompute, "topic": "compute",
		"availability_zone": orNil(h.Zone), "disabled": h.Disabled, "disabled_reason": orNil(h.DisabledReason),
		"forced_down":  h.ForcedDown,
		"last_seen_up": payloadTime(h.StatusAt), "report_count": 0, "version": serviceVersion})
}

// hostChanged reports a host as Nova reports its compute service: changes made by an operator, not
// lost or restored contact. It also sends new metrics and the loss of the libvirt connection.
func hostChanged(c *translation, e *event.Event) {
	h, ok := e.Entity.(*instances.Host)
	if !ok {
		return
	}
	before, _ := e.Before.(*instances.Host)
	t := draft{publisher: publisher(binaryCompute, h.Name), payload: servicePayload(h), when: h.UpdatedAt}
	switch {
	case e.Deleted:
		t.event, t.when = "service.delete", 0
	case before == nil:
		t.event = "service.create"
	case before.Disabled != h.Disabled || before.DisabledReason != h.DisabledReason ||
		before.ForcedDown != h.ForcedDown:
		t.event = "service.update"
	}
	if t.event != "" {
		c.emit(t)
	}
	if m := h.Metrics; m != nil && !e.Deleted && before != nil && (before.Metrics == nil || before.Metrics.At != m.At) {
		c.emit(draft{event: "metrics.update", publisher: publisher(binaryCompute, h.Name), payload: metricsPayload(h),
			when: m.At})
	}
	if !e.Deleted && before != nil && before.DriverHealthy && !h.DriverHealthy && h.Driver == "libvirt" {
		c.emit(draft{event: "libvirt.connect.error", publisher: publisher(binaryCompute, h.Name),
			payload: libvirtPayload(h), when: h.UpdatedAt, failed: true})
	}
}

// addressOf returns the host's IP address without the port of its RPC listener.
func addressOf(h *instances.Host) string {
	if ip, _, err := net.SplitHostPort(h.RPCAddr); err == nil {
		return ip
	}
	return h.RPCAddr
}

func libvirtPayload(h *instances.Host) map[string]any {
	return object("LibvirtErrorPayload", "1.0", map[string]any{"ip": orNil(addressOf(h)),
		"reason": exception(exceptionData{Name: "libvirtError", Message: h.DriverHealth, Function: "health"})})
}

func metricsPayload(h *instances.Host) map[string]any {
	list := []any{}
	for _, m := range h.Metrics.List() {
		list = append(list, object("MetricPayload", "1.0", map[string]any{
			"name": m.Name, "value": m.Value, "numa_membw_values": nil, "timestamp": payloadTime(h.Metrics.At),
			"source": h.Metrics.Source}))
	}
	return object("MetricsPayload", "1.0", map[string]any{"host": h.Name, "host_ip": orNil(addressOf(h)),
		"nodename": orNil(h.HypervisorHostname), "metrics": list})
}
