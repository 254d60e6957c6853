package api

import (
	"cmp"
	"encoding/json"
	"net/http"
	"strconv"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/body"
	"github.com/kilonova-cloud/kilonova/server/volume"
)

func (s service) quotaRoutes() []httpapi.Route {
	// Clients repeat the project in the body.
	limits := json.RawMessage(`{"type": "object", "minProperties": 1, "properties": {"id": {}, "tenant_id": {}},
		"additionalProperties": {"type": ["integer", "string"], "pattern": "^-?[0-9]+$", "minimum": -1,
			"maximum": 2147483647}}`)
	const set, class = "/os-quota-sets/{id}", "/os-quota-class-sets/{id}"
	return []httpapi.Route{
		{Method: http.MethodGet, Path: "/limits", Rule: volume.RuleAnyUser, Handler: s.showLimits},
		{Method: http.MethodGet, Path: set, Rule: volume.RuleShowQuotas, Handler: s.showQuotas},
		{Method: http.MethodGet, Path: set + "/defaults", Rule: volume.RuleShowQuotas, Handler: s.showDefaultQuotas},
		{Method: http.MethodPut, Path: set, Rule: volume.RuleUpdateQuotas, Body: wrapped("quota_set", limits),
			Handler: withBody("quota_set", s.setQuotas)},
		{Method: http.MethodDelete, Path: set, Rule: volume.RuleResetQuotas, Handler: byID(s.ResetQuotas)},
		{Method: http.MethodGet, Path: class, Rule: volume.RuleShowQuotaClass, Handler: s.showQuotaClass},
		{Method: http.MethodPut, Path: class, Rule: volume.RuleUpdateQuotaClass,
			Body:    wrapped("quota_class_set", limits),
			Handler: withBody("quota_class_set", s.setQuotaClass)},
	}
}

// absoluteLimits has the names of a quota's limit and usage in the answer to GET /limits.
var absoluteLimits = map[string][2]string{
	volumes.QuotaVolumes:         {"maxTotalVolumes", "totalVolumesUsed"},
	volumes.QuotaSnapshots:       {"maxTotalSnapshots", "totalSnapshotsUsed"},
	volumes.QuotaGigabytes:       {"maxTotalVolumeGigabytes", "totalGigabytesUsed"},
	volumes.QuotaBackups:         {"maxTotalBackups", "totalBackupsUsed"},
	volumes.QuotaBackupGigabytes: {"maxTotalBackupGigabytes", "totalBackupGigabytesUsed"},
}

func (s service) showLimits(r *httpapi.Request) (any, error) {
	project := r.Caller.ProjectID
	if q := r.Query(); r.Version >= 39 && r.Caller.IsAdmin() {
		project = structs.ProjectID(cmp.Or(q.Get("project_id"), q.Get("tenant_id"), string(project)))
	}
	quotas, err := s.Limits(r.Context(), r.Caller, project)
	absolute := object{}
	for name, keys := range absoluteLimits {
		if q, ok := quotas[name]; ok {
			absolute[keys[0]], absolute[keys[1]] = q.Limit, q.Used
		}
	}
	return object{"limits": object{"rate": []object{}, "absolute": absolute}}, err
}

// viewQuotas returns limits, or with usage also how much is used. Only the answer to a GET has the
// id.
func viewQuotas(r *httpapi.Request, quotas map[string]volume.Quota, usage bool) object {
	o := object{}
	for name, q := range quotas {
		if o[name] = q.Limit; usage {
			o[name] = object{"limit": q.Limit, "in_use": q.Used, "reserved": 0}
		}
	}
	if r.Method == http.MethodGet {
		o["id"] = r.Vars["id"]
	}
	return o
}

func (s service) showQuotas(r *httpapi.Request) (any, error) {
	usage, err := queryBool(r, "usage")
	if err != nil {
		return nil, err
	}
	quotas, err := s.Quotas(r.Context(), r.Caller, pathID[structs.ProjectID](r))
	return object{"quota_set": viewQuotas(r, quotas, usage)}, err
}

func (s service) showDefaultQuotas(r *httpapi.Request) (any, error) {
	quotas, err := s.DefaultQuotas(r.Context(), r.Caller, pathID[structs.ProjectID](r))
	return object{"quota_set": viewQuotas(r, quotas, false)}, err
}

// limitsOf returns the numbers of a body that has passed its schema.
func limitsOf(b map[string]body.FlexText) map[string]int64 {
	limits := map[string]int64{}
	for name, text := range b {
		if name != "id" && name != "tenant_id" {
			limits[name], _ = strconv.ParseInt(string(text), 10, 64)
		}
	}
	return limits
}

func (s service) setQuotas(r *httpapi.Request, b map[string]body.FlexText) (any, error) {
	quotas, err := s.SetQuotas(r.Context(), r.Caller, pathID[structs.ProjectID](r), limitsOf(b))
	return object{"quota_set": viewQuotas(r, quotas, false)}, err
}

// showQuotaClass answers for any name, like Cinder for a class without limits of its own.
func (s service) showQuotaClass(r *httpapi.Request) (any, error) {
	quotas, err := s.QuotaClass(r.Context(), r.Caller)
	return object{"quota_class_set": viewQuotas(r, quotas, false)}, err
}

func (s service) setQuotaClass(r *httpapi.Request, b map[string]body.FlexText) (any, error) {
	if name := r.Vars["id"]; name != "default" {
		return nil, httpapi.BadRequest("The quota class %s would have no effect (want default).", name)
	}
	quotas, err := s.SetQuotaClass(r.Context(), r.Caller, limitsOf(b))
	return object{"quota_class_set": viewQuotas(r, quotas, false)}, err
}
