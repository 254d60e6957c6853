package api

import (
	"net/http"

	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/compute/api/request"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/body"
	"github.com/kilonova-cloud/kilonova/server/internal/oslo"
)

// migrateRoutes returns the actions that move an instance to another host or flavor.
func (s *service) migrateRoutes() []httpapi.Route {
	return []httpapi.Route{
		action("resize", compute.RuleResize, resizeSchema, s.resizeInstance),
		withStatus(http.StatusNoContent, action("confirmResize", compute.RuleConfirmResize,
			request.Action("confirmResize", `{}`), do(s.ConfirmResize))),
		action("revertResize", compute.RuleRevertResize, request.Action("revertResize", `{}`), do(s.RevertResize)),
		action("migrate", compute.RuleMigrate, migrateSchema, s.migrateInstance),
		action("os-migrateLive", compute.RuleLiveMigrate, migrateLiveSchema, s.liveMigrateInstance),
		withStatus(http.StatusOK, action("evacuate", compute.RuleEvacuate, evacuateSchema, s.evacuateInstance)),
	}
}

var (
	resizeSchema = request.Action("resize",
		`{"type": "object", "additionalProperties": false, "required": ["flavorRef"], "properties": {
		"flavorRef": {"type": ["string", "integer"], "minLength": 1}, "OS-DCF:diskConfig": {"type": "string", "enum": ["AUTO", "MANUAL"]}}}`)

	migrateSchema = request.Action("migrate",
		`{"x-when": [{"max": 55, "schema": {}}, {"min": 56, "schema": {"type": ["object", "null"], "additionalProperties": false,
		"properties": {"host": {"anyOf": [@host, {"type": "null"}]}}}}]}`)

	migrateLiveSchema = request.Action("os-migrateLive", `{"type": "object", "additionalProperties": false,
		"required": ["block_migration", "host"], "x-required": {"disk_over_commit": {"max": 24}}, "properties": {
		"host": {"anyOf": [@host, {"type": "null"}]},
		"block_migration": {"x-when": [{"max": 24, "schema": @bool}, {"min": 25, "schema": {"anyOf": [@bool, {"type": "string", "enum": ["auto"]}]}}]},
		"disk_over_commit": {"x-max": 24, "anyOf": [@bool]},
		"force": {"x-min": 30, "x-max": 67, "anyOf": [@bool]}}}`)

	evacuateSchema = request.Action("evacuate",
		`{"type": "object", "additionalProperties": false, "x-required": {"onSharedStorage": {"max": 13}}, "properties": {
		"host": @host, "adminPass": @text,
		"onSharedStorage": {"x-max": 13, "anyOf": [@bool]}, "force": {"x-min": 29, "x-max": 67, "anyOf": [@bool]}}}`)
)

func (s *service) resizeInstance(r *httpapi.Request) (any, error) {
	request, err := body.Decode[struct {
		Resize struct {
			FlavorRef  body.FlexText `json:"flavorRef"`
			DiskConfig string        `json:"OS-DCF:diskConfig"`
		} `json:"resize"`
	}](r)
	if err != nil {
		return nil, err
	}
	return nil, s.Resize(r.Context(), r.Caller, instanceID(r), string(request.Resize.FlavorRef),
		request.Resize.DiskConfig)
}

func (s *service) migrateInstance(r *httpapi.Request) (any, error) {
	host := ""
	if r.Version >= 56 { // before, the value may be anything and has no meaning
		request, err := body.Decode[struct {
			Migrate struct {
				Host string `json:"host"`
			} `json:"migrate"`
		}](r)
		if err != nil {
			return nil, err
		}
		host = request.Migrate.Host
	}
	return nil, s.Migrate(r.Context(), r.Caller, instanceID(r), host)
}

func (s *service) liveMigrateInstance(r *httpapi.Request) (any, error) {
	request, err := body.Decode[struct {
		Live struct {
			Host           string        `json:"host"`
			BlockMigration body.FlexText `json:"block_migration"`
			Force          body.FlexBool `json:"force"`
		} `json:"os-migrateLive"`
	}](r)
	if err != nil {
		return nil, err
	}
	in := &request.Live
	copyDisks, _ := oslo.ParseBool(string(in.BlockMigration))
	if in.BlockMigration == "auto" {
		copyDisks = true // disks are local
	}
	op, err := s.LiveMigrate(r.Context(), r.Caller, instanceID(r),
		compute.LiveMigrateSpec{Host: in.Host, Force: bool(in.Force), BlockMigration: copyDisks})
	if err != nil || r.Version >= 34 {
		return nil, err
	}
	return nil, s.WaitForPreCheck(r.Context(), op)
}

func (s *service) evacuateInstance(r *httpapi.Request) (any, error) {
	request, err := body.Decode[struct {
		Evacuate struct {
			Host            string        `json:"host"`
			AdminPass       *string       `json:"adminPass"`
			OnSharedStorage body.FlexBool `json:"onSharedStorage"`
			Force           body.FlexBool `json:"force"`
		} `json:"evacuate"`
	}](r)
	if err != nil {
		return nil, err
	}
	in := &request.Evacuate
	if in.AdminPass != nil && bool(in.OnSharedStorage) {
		return nil, httpapi.BadRequest("admin password can't be changed on existing disk")
	}
	spec := compute.EvacuateSpec{Host: in.Host, Force: bool(in.Force), StayOff: r.Version >= 95}
	if !in.OnSharedStorage {
		spec.AdminPassword = passwordOr(in.AdminPass)
	}
	err = s.Evacuate(r.Context(), r.Caller, instanceID(r), spec)
	switch {
	case err != nil || r.Version >= 14:
		return nil, err
	case s.NoAdminPass:
		return map[string]any{}, nil
	case bool(in.OnSharedStorage):
		return map[string]any{"adminPass": nil}, nil
	}
	return map[string]any{"adminPass": spec.AdminPassword}, nil
}
