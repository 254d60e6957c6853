package api

import (
	"cmp"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/body"
	"github.com/kilonova-cloud/kilonova/server/httpapi/schema"
	"github.com/kilonova-cloud/kilonova/server/policy"
	"github.com/kilonova-cloud/kilonova/server/volume"
)

// binary is the program of Cinder that a store stands for.
const binary = "cinder-volume"

func (s service) storeRoutes() []httpapi.Route {
	put := func(name string, disabled bool, f fields) httpapi.Route {
		f["host!"], f["binary"], f["service"], f["cluster"] = aText, aText, aText, aTextOrNull
		return httpapi.Route{Method: http.MethodPut, Path: "/os-services/" + name, Rule: volume.RuleUpdateService,
			Body: schema.Must(f.object()), Handler: s.disableService(disabled)}
	}
	freeze := func(name string, frozen bool) httpapi.Route {
		return httpapi.Route{Method: http.MethodPut, Path: "/os-services/" + name, Rule: volume.RuleUpdateService,
			Body:    schema.Must(fields{"host!": aText, "cluster": aTextOrNull}.object()),
			Handler: s.freezeService(frozen)}
	}
	return []httpapi.Route{
		{Method: http.MethodGet, Path: "/os-availability-zone", Rule: volume.RuleAnyUser, Handler: s.listZones},
		{Method: http.MethodGet, Path: "/os-services", Rule: volume.RuleListServices, Handler: s.listServices},
		put("enable", false, fields{}),
		put("disable", true, fields{}),
		put("disable-log-reason", true, fields{"disabled_reason!": aText}),
		freeze("freeze", true),
		freeze("thaw", false),
		{Method: http.MethodGet, Path: "/os-hosts", Rule: volume.RuleListHosts, Handler: s.listHosts},
		{Method: http.MethodGet, Path: "/os-hosts/{id}", Rule: volume.RuleListHosts, Handler: s.showHost},
		{Method: http.MethodPut, Path: "/os-hosts/{id}", Rule: volume.RuleListHosts, Handler: s.updateHost,
			Body: schema.Must(fields{"status!": aText}.object())},
		{Method: http.MethodGet, Path: "/scheduler-stats/get_pools", Rule: volume.RuleListPools, Handler: s.listPools},
		{Method: http.MethodGet, Path: "/capabilities/{id}", Rule: volume.RuleShowCapabilities,
			Handler: s.showCapabilities},
	}
}

func (s service) listZones(r *httpapi.Request) (any, error) {
	zones, err := s.Zones(r.Context(), r.Caller)
	return object{"availabilityZoneInfo": viewAll(slices.Sorted(maps.Keys(zones)), func(name string) object {
		return object{"zoneName": name, "zoneState": object{"available": zones[name]}}
	})}, err
}

// word returns one of two words for a condition.
func word(condition bool, yes, no string) string {
	if condition {
		return yes
	}
	return no
}

// selects reports whether the query lacks a parameter or gives it one of the values.
func selects(r *httpapi.Request, parameter string, values ...string) bool {
	want := r.Query().Get(parameter)
	return want == "" || slices.Contains(values, want)
}

func (s service) listServices(r *httpapi.Request) (any, error) {
	all, err := s.Services(r.Context(), r.Caller)
	all = slices.DeleteFunc(all, func(store *volumes.Store) bool {
		return !selects(r, "host", store.Host, store.Service()) || !selects(r, "binary", binary)
	})
	return object{"services": viewAll(all, func(store *volumes.Store) object {
		o := object{"binary": binary, "host": store.Service(), "zone": store.Zone,
			"status": word(store.Disabled, "disabled", "enabled"), "state": word(store.DownAt == 0, "up", "down"),
			"updated_at": lastReport(store), "disabled_reason": nullable(store.DisabledReason),
			"replication_status": word(store.Copies > 1, "enabled", "disabled"), "active_backend_id": nil,
			"frozen": store.Frozen}
		add := adder(r, o)
		add(7, "cluster", nil)
		add(49, "backend_state", word(volume.Working(store), "up", "down"))
		return o
	})}, err
}

func (s service) disableService(disabled bool) httpapi.Handler {
	return func(r *httpapi.Request) (any, error) {
		decoded, err := body.Decode[map[string]string](r)
		if err != nil {
			return nil, err
		}
		b := *decoded
		switch program := cmp.Or(b["binary"], b["service"]); {
		case program == "":
			return nil, httpapi.BadRequest("Specify the binary %s.", binary)
		case program != binary:
			return nil, volumes.NotFound("Service", program)
		}
		o := object{"host": b["host"], "binary": binary, "service": b["service"], "disabled": disabled,
			"status": word(disabled, "disabled", "enabled"), "disabled_reason": nullable(b["disabled_reason"])}
		return o, s.DisableService(r.Context(), r.Caller, volume.RuleUpdateService, b["host"], disabled,
			b["disabled_reason"])
	}
}

func (s service) freezeService(frozen bool) httpapi.Handler {
	return func(r *httpapi.Request) (any, error) {
		b, err := body.Decode[map[string]string](r)
		if err != nil {
			return nil, err
		}
		return nil, s.FreezeService(r.Context(), r.Caller, (*b)["host"], frozen)
	}
}

// lastReport returns the last sign of life of a store. A host that is up gives one every few seconds.
func lastReport(store *volumes.Store) any {
	return body.Micros(cmp.Or(store.DownAt, structs.TimeOf(time.Now())))
}

func (s service) listHosts(r *httpapi.Request) (any, error) {
	all, err := s.Hosts(r.Context(), r.Caller)
	all = slices.DeleteFunc(all, func(store *volumes.Store) bool { return !selects(r, "zone", store.Zone) })
	return object{"hosts": viewAll(all, func(store *volumes.Store) object {
		return object{"host_name": store.Service(), "service": binary, "zone": store.Zone,
			"service-status": word(store.DownAt == 0, "available", "unavailable"),
			"service-state":  word(store.Disabled, "disabled", "enabled"), "last-update": lastReport(store)}
	})}, err
}

func (s service) showHost(r *httpapi.Request) (any, error) {
	used, err := s.HostUsage(r.Context(), r.Caller, r.Vars["id"])
	return object{"host": viewAll(slices.Sorted(maps.Keys(used)), func(project structs.ProjectID) object {
		u := used[project]
		return object{"resource": object{"host": r.Vars["id"], "project": cmp.Or(project, "(total)"),
			"volume_count": fmt.Sprint(u.Volumes), "total_volume_gb": fmt.Sprint(u.VolumeGiB),
			"snapshot_count": fmt.Sprint(u.Snapshots), "total_snapshot_gb": fmt.Sprint(u.SnapshotGiB)}}
	})}, err
}

func (s service) updateHost(r *httpapi.Request) (any, error) {
	b, err := body.Decode[map[string]string](r)
	if err != nil {
		return nil, err
	}
	status := strings.ToLower(strings.TrimSpace((*b)["status"]))
	if status != "enable" && status != "disable" {
		return nil, httpapi.BadRequest("Invalid status: '%s' (want enable or disable)", status)
	}
	return object{"host": r.Vars["id"], "status": status + "d"},
		s.DisableService(r.Context(), r.Caller, volume.RuleListHosts, r.Vars["id"], status == "disable", "")
}

func (s service) listPools(r *httpapi.Request) (any, error) {
	detail, err := queryBool(r, "detail")
	if err != nil {
		return nil, err
	}
	typeRef := ""
	if r.Version >= 35 {
		typeRef = r.Query().Get("volume_type")
	}
	all, err := s.Pools(r.Context(), r.Caller, typeRef)
	all = slices.DeleteFunc(all, func(store *volumes.Store) bool {
		return r.Version >= 28 && !selects(r, "name", store.Pool())
	})
	return object{"pools": viewAll(all, func(store *volumes.Store) object {
		o := object{"name": store.Pool()}
		if detail {
			o["capabilities"] = viewPool(store)
		}
		return o
	})}, err
}

// driverVersion is the version of the stores as a driver of Cinder.
const driverVersion = "1"

// viewPool returns the values that extra specs are compared with, and the usage of a store.
func viewPool(store *volumes.Store) object {
	o := object{}
	for name, value := range store.Capabilities() {
		if o[name] = value; value == policy.Flag(true) || value == policy.Flag(false) {
			o[name] = value == policy.Flag(true)
		}
	}
	maps.Copy(o, object{"total_capacity_gb": store.TotalGiB, "free_capacity_gb": store.FreeGiB,
		"allocated_capacity_gb": store.PromisedGiB, "provisioned_capacity_gb": store.PromisedGiB,
		"total_volumes": store.Volumes, "reserved_percentage": 0, "QoS_support": false, "driver_version": driverVersion,
		"max_over_subscription_ratio": fmt.Sprintf("%d.0", volumes.Overcommit),
		"timestamp":                   lastReport(store)})
	return o
}

func (s service) showCapabilities(r *httpapi.Request) (any, error) {
	store, err := s.Capabilities(r.Context(), r.Caller, r.Vars["id"])
	if err != nil {
		return nil, err
	}
	o := object{"namespace": "OS::Storage::Capabilities::" + store.Service(), "driver_version": driverVersion,
		"display_name": nil, "description": nil, "visibility": nil, "replication_targets": []string{},
		"properties": object{
			volumes.SpecCopies: object{"title": "Copies", "type": "integer", "minimum": 1, "maximum": volumes.MaxCopies,
				"description": "The number of hosts that keep a volume."},
			volumes.SpecDistinctZones: object{"title": "Distinct zones", "type": "boolean",
				"description": "Puts each copy into another availability zone."}}}
	for _, name := range []string{"vendor_name", "volume_backend_name", "pool_name", "storage_protocol"} {
		o[name] = store.Capabilities()[name]
	}
	return o, nil
}
