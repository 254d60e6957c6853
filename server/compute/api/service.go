package api

import (
	"cmp"
	"hash/fnv"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/body"
)

const servicePolicy = "os_compute_api:os-services:"

func (s *service) serviceRoutes() []httpapi.Route {
	return []httpapi.Route{
		{Method: http.MethodGet, Path: "/os-services", Rule: httpapi.Admin(servicePolicy + "list"),
			Query: serviceListQuery, Handler: s.listServices},
		{Method: http.MethodPut, Path: "/os-services/{id}", Rule: compute.RuleUpdateService,
			Body: serviceUpdateSchema, Handler: s.updateService},
		{Method: http.MethodDelete, Path: "/os-services/{id}", Rule: compute.RuleDeleteService,
			Status: http.StatusNoContent, Handler: s.deleteService},
	}
}

// Nova's names of services. A compute host is a nova-compute, and a server is a nova-scheduler and
// a nova-conductor.
const (
	binaryCompute   = "nova-compute"
	binaryScheduler = "nova-scheduler"
	binaryConductor = "nova-conductor"
	internalZone    = "internal"
)

// serviceEntry is an element of GET /os-services.
type serviceEntry struct {
	host     *instances.Host // nil for a service of a server
	name     string          // host name
	binary   string
	zone     string
	up       bool
	disabled bool
	num      int64        // id before 2.53
	uuid     string       // id from 2.53 on
	seen     structs.Time // last sign of life; 0 for a server that is down
}

// serviceEntries returns the services of the servers by name, and then those of the hosts in the
// order of their registration.
func serviceEntries(core nomadlike.Core, rd state.Reader) []serviceEntry {
	var entries []serviceEntry
	for _, m := range serverNames(core) {
		for _, b := range []string{binaryScheduler, binaryConductor} {
			key := b + "/" + m.name
			entries = append(entries, serviceEntry{name: m.name, binary: b, zone: internalZone, up: m.up,
				num: serverNumber(key), uuid: compute.DerivedID(key), seen: lastSeen(m.up, 0)})
		}
	}
	for _, h := range hostsByNumber(rd) {
		entries = append(entries, hostEntry(h))
	}
	return entries
}

func hostEntry(h *instances.Host) serviceEntry {
	return serviceEntry{host: h, name: h.Name, binary: binaryCompute, zone: h.Zone, up: hostState(h) == "up",
		disabled: hostDisabled(h), num: h.Num,
		uuid: string(h.ID), seen: lastSeen(h.Status == instances.HostUp, h.StatusAt)}
}

// lastSeen returns the last sign of life of an agent. One that is up gives one every few seconds.
func lastSeen(up bool, downSince structs.Time) structs.Time {
	if up {
		return structs.TimeOf(time.Now())
	}
	return downSince
}

// serverNumber derives the id before 2.53 from the name of a server's service. It is larger than
// the numbers of hosts and never changes.
func serverNumber(key string) int64 {
	f := fnv.New32a()
	f.Write([]byte(key))
	return 1<<30 | int64(f.Sum32()>>2)
}

// serverName is a server and whether it is alive.
type serverName struct {
	name string
	up   bool
}

// serverNames returns the servers in the gossip pool, or the Raft peers if there is no gossip.
func serverNames(core nomadlike.Core) []serverName {
	var names []serverName
	for _, m := range core.Members() {
		if strings.Contains(m.Role, "server") && m.Status != "left" {
			names = append(names, serverName{m.Name, m.Status == "alive"})
		}
	}
	if len(names) == 0 {
		for _, p := range core.Cluster().Peers {
			names = append(names, serverName{string(p.ID), true})
		}
	}
	slices.SortFunc(names, func(a, b serverName) int { return cmp.Compare(a.name, b.name) })
	return names
}

func (w *serviceEntry) view(r *httpapi.Request) map[string]any {
	v := map[string]any{"id": w.num, "binary": w.binary, "host": w.name, "zone": w.zone, "status": "enabled",
		"state":      "down",
		"updated_at": body.Micros(w.seen), "disabled_reason": nil}
	if r.Version >= 53 {
		v["id"] = w.uuid
	}
	if w.up {
		v["state"] = "up"
	}
	if w.disabled {
		v["status"] = "disabled"
	}
	if w.host != nil {
		v["disabled_reason"] = disabledReason(w.host)
	}
	if r.Version >= 11 {
		v["forced_down"] = w.host != nil && w.host.ForcedDown
	}
	return v
}

func (s *service) listServices(r *httpapi.Request) (any, error) {
	rd, err := r.Core.Read(r.Context())
	if err != nil {
		return nil, err
	}
	host, binary := body.Last(r.Query()["host"]), body.Last(r.Query()["binary"])
	list := []map[string]any{}
	for _, entry := range serviceEntries(r.Core, rd) {
		if (host == "" || entry.name == host) && (binary == "" || entry.binary == binary) {
			list = append(list, entry.view(r))
		}
	}
	return map[string]any{"services": list}, nil
}

type serviceUpdateBody struct {
	Host       string         `json:"host"`
	Binary     string         `json:"binary"`
	Reason     *string        `json:"disabled_reason"`
	Status     string         `json:"status"`
	ForcedDown *body.FlexBool `json:"forced_down"`
}

// updateService handles PUT /os-services/{id}. Before 2.53 the id is an action, and the body names
// the service. From then on it is the id of the service.
func (s *service) updateService(r *httpapi.Request) (any, error) {
	body, err := body.Decode[serviceUpdateBody](r)
	if err != nil {
		return nil, err
	}
	rd, err := r.Core.Read(r.Context())
	if err != nil {
		return nil, err
	}
	if r.Version < 53 {
		return s.updateServiceByVerb(r, rd, body)
	}
	return s.updateServiceByID(r, rd, body)
}

// onlyCompute returns an error for services of servers, which clients cannot change.
func onlyCompute(binary string) error {
	if binary == binaryCompute {
		return nil
	}
	return httpapi.BadRequest("Updating a %s service is not supported. Only nova-compute services can be updated.",
		binary)
}

func (s *service) updateServiceByVerb(r *httpapi.Request, rd state.Reader, body *serviceUpdateBody) (any, error) {
	change := compute.HostChange{}
	view := map[string]any{"host": body.Host, "binary": body.Binary}
	on, off := true, false
	switch verb := r.Vars["id"]; {
	case verb == "enable":
		change.Disabled, view["status"] = &off, "enabled"
	case verb == "disable":
		change.Disabled, view["status"] = &on, "disabled"
	case verb == "disable-log-reason":
		if body.Reason == nil {
			return nil, httpapi.BadRequest("Missing disabled reason field")
		}
		change.Disabled, change.DisabledReason = &on, *body.Reason
		view["status"], view["disabled_reason"] = "disabled", *body.Reason
	case verb == "force-down" && r.Version >= 11:
		if body.ForcedDown == nil {
			return nil, httpapi.BadRequest("Missing forced_down field")
		}
		down := bool(*body.ForcedDown)
		change.ForcedDown, view["forced_down"] = &down, down
	default:
		return nil, httpapi.NotFound("Unknown action")
	}
	if err := onlyCompute(body.Binary); err != nil {
		return nil, err
	}
	h := instances.HostByName(rd, body.Host)
	if h == nil {
		return nil, httpapi.NotFound("Host '%s' is not mapped to any cell", body.Host)
	}
	if _, err := s.UpdateHost(r.Context(), r.Caller, r.Route.Rule, h.ID, change); err != nil {
		return nil, err
	}
	return map[string]any{"service": view}, nil
}

func (s *service) updateServiceByID(r *httpapi.Request, rd state.Reader, body *serviceUpdateBody) (any, error) {
	id := r.Vars["id"]
	if !compute.IsUUID(id) {
		return nil, httpapi.BadRequest("Invalid uuid %s", id)
	}
	h := instances.GetHost(rd, structs.HostID(id))
	if h == nil {
		for _, entry := range serviceEntries(r.Core, rd) {
			if entry.uuid == id {
				return nil, onlyCompute(entry.binary)
			}
		}
		return nil, httpapi.NotFound("Service %s could not be found.", id)
	}
	change := compute.HostChange{}
	switch body.Status {
	case "enabled":
		if body.Reason != nil {
			return nil, httpapi.BadRequest("Specifying 'disabled_reason' with status 'enabled' is invalid.")
		}
		off := false
		change.Disabled = &off
	case "disabled":
		on := true
		change.Disabled = &on
		if body.Reason != nil {
			change.DisabledReason = *body.Reason
		}
	}
	if body.ForcedDown != nil {
		down := bool(*body.ForcedDown)
		change.ForcedDown = &down
	}
	if change.Disabled == nil && change.ForcedDown == nil {
		return nil, httpapi.BadRequest("No updates were requested. Fields 'status' or 'forced_down' should be " +
			"specified.")
	}
	changed, err := s.UpdateHost(r.Context(), r.Caller, r.Route.Rule, h.ID, change)
	if err != nil {
		return nil, err
	}
	entry := hostEntry(changed)
	return map[string]any{"service": entry.view(r)}, nil
}

// deleteService handles DELETE /os-services/{id}, which also deletes the host. The id is the number
// of the service before 2.53, and its UUID from then on. A host that may still have data of deleted
// instances is refused; `kilonova host delete -force` ignores that.
func (s *service) deleteService(r *httpapi.Request) (any, error) {
	id := r.Vars["id"]
	matches := func(entry serviceEntry) bool { return entry.uuid == id }
	if r.Version < 53 {
		num, err := strconv.ParseInt(id, 10, 64)
		if err != nil {
			return nil, httpapi.BadRequest("Invalid input received: id must be an integer")
		}
		matches = func(entry serviceEntry) bool { return entry.num == num }
	} else if !compute.IsUUID(id) {
		return nil, httpapi.BadRequest("Invalid uuid %s", id)
	}
	rd, err := r.Core.Read(r.Context())
	if err != nil {
		return nil, err
	}
	entries := serviceEntries(r.Core, rd)
	i := slices.IndexFunc(entries, matches)
	switch {
	case i < 0:
		return nil, httpapi.NotFound("Service %s not found.", id)
	case entries[i].host == nil:
		return nil, httpapi.BadRequest("Deleting a %s service is not supported. Only nova-compute services can be "+
			"deleted.", entries[i].binary)
	}
	return nil, s.DeleteHost(r.Context(), r.Caller, entries[i].host.ID)
}
