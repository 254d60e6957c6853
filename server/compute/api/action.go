package api

import (
	"net/http"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/compute/api/request"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/body"
	"github.com/kilonova-cloud/kilonova/server/httpapi/schema"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// action returns the route of an action: a POST whose body has the key.
func action(key string, rule *policy.Rule, accepted *schema.Schema, h httpapi.Handler) httpapi.Route {
	return httpapi.Route{Method: http.MethodPost, Path: "/servers/{id}/action", Action: key, Rule: rule, Body: accepted,
		Status: http.StatusAccepted, Handler: h}
}

// withStatus changes the status of a route's success, for actions that do not answer 202.
func withStatus(status int, r httpapi.Route) httpapi.Route {
	r.Status = status
	return r
}

func (s *service) actionRoutes() []httpapi.Route {
	anyValue := func(key string) *schema.Schema { return request.Action(key, `{}`) } // Nova ignores the value
	crash := action("trigger_crash_dump", compute.RuleCrashDump,
		request.Action("trigger_crash_dump", `{"type": "null"}`),
		do(s.CrashDump))
	crash.Min = 17
	return []httpapi.Route{
		action("os-start", compute.RuleStart, anyValue("os-start"), do(s.Start)),
		action("os-stop", compute.RuleStop, anyValue("os-stop"), do(s.Stop)),
		action("reboot", compute.RuleReboot, rebootSchema, s.rebootInstance),
		action("pause", compute.RulePause, anyValue("pause"), do(s.Pause)),
		action("unpause", compute.RuleUnpause, anyValue("unpause"), do(s.Unpause)),
		action("suspend", compute.RuleSuspend, anyValue("suspend"), do(s.Suspend)),
		action("resume", compute.RuleResume, anyValue("resume"), do(s.Resume)),
		action("forceDelete", compute.RuleForceDelete, anyValue("forceDelete"), do(s.ForceDelete)),
		action("restore", compute.RuleRestore, anyValue("restore"), do(s.Restore)),
		withStatus(http.StatusOK, action("rescue", compute.RuleRescue, rescueSchema, s.rescueInstance)),
		action("unrescue", compute.RuleUnrescue, anyValue("unrescue"), do(s.Unrescue)),
		crash,
		action("changePassword", compute.RuleSetPassword, passwordSchema, s.setPassword),
		action("lock", compute.RuleLock, lockSchema, s.lockInstance),
		action("unlock", compute.RuleUnlock, anyValue("unlock"), do(s.Unlock)),
		action("os-resetState", compute.RuleResetState, resetSchema, s.resetState),
		action("injectNetworkInfo", compute.RuleInjectNetwork, anyValue("injectNetworkInfo"), do(s.InjectNetworkInfo)),
		action("rebuild", compute.RuleRebuild, rebuildSchema, s.rebuildInstance),
		action("createImage", compute.RuleCreateImage, createImageSchema, s.createImage),
		action("createBackup", compute.RuleCreateBackup, createBackupSchema, s.createBackup),
		action("shelve", compute.RuleShelve, anyValue("shelve"), do(s.Shelve)),
		action("shelveOffload", compute.RuleShelveOffload, anyValue("shelveOffload"), do(s.ShelveOffload)),
		action("unshelve", compute.RuleUnshelve, unshelveSchema, s.unshelveInstance),
		withStatus(http.StatusOK, action("os-getConsoleOutput", compute.RuleConsoleOutput, consoleSchema,
			s.consoleOutput)),
	}
}

var (
	rebootSchema = request.Action("reboot",
		`{"type": "object", "additionalProperties": false, "required": ["type"], "properties": {
		"type": {"type": "string", "enum": ["HARD", "Hard", "hard", "SOFT", "Soft", "soft"]}}}`)

	rescueSchema = request.Action("rescue", `{"type": ["object", "null"], "additionalProperties": false,
		"properties": {"adminPass": @text, "rescue_image_ref": @uuid}}`)

	passwordSchema = request.Action("changePassword", `{"type": "object", "additionalProperties": false,
		"required": ["adminPass"], "properties": {"adminPass": @text}}`)

	lockSchema = request.Action("lock", `{"x-when": [{"max": 72, "schema": {}},
		{"min": 73, "schema": {"type": ["object", "null"], "additionalProperties": false,
			"properties": {"locked_reason": {"type": "string", "minLength": 1, "maxLength": 255}}}}]}`)

	resetSchema = request.Action("os-resetState", `{"type": "object", "additionalProperties": false,
		"required": ["state"], "properties": {"state": {"type": "string", "enum": ["active", "error"]}}}`)

	unshelveSchema = request.Action("unshelve", `{"x-when": [
		{"max": 76, "schema": {}},
		{"min": 77, "max": 90, "schema": {"type": ["object", "null"], "additionalProperties": false,
			"required": ["availability_zone"], "properties": {"availability_zone": @name}}},
		{"min": 91, "schema": {"type": ["object", "null"], "additionalProperties": false, "minProperties": 1,
			"properties": {"availability_zone": {"oneOf": [@name, {"type": "null"}]}, "host": @text}}}]}`)
)

func (s *service) rebootInstance(r *httpapi.Request) (any, error) {
	body, err := body.Decode[struct {
		Reboot struct {
			Type string `json:"type"`
		} `json:"reboot"`
	}](r)
	if err != nil {
		return nil, err
	}
	first := body.Reboot.Type[0] // the schema accepts hard and soft in three spellings each
	return nil, s.Reboot(r.Context(), r.Caller, instanceID(r), first == 'H' || first == 'h')
}

func (s *service) rescueInstance(r *httpapi.Request) (any, error) {
	body, err := body.Decode[struct {
		Rescue struct {
			AdminPass *string `json:"adminPass"`
			ImageRef  string  `json:"rescue_image_ref"`
		} `json:"rescue"`
	}](r)
	if err != nil {
		return nil, err
	}
	password := passwordOr(body.Rescue.AdminPass)
	if err := s.Rescue(r.Context(), r.Caller, instanceID(r), body.Rescue.ImageRef, password,
		r.Version >= 87); err != nil {
		return nil, err
	}
	if s.NoAdminPass {
		return map[string]any{}, nil
	}
	return map[string]string{"adminPass": password}, nil
}

func (s *service) setPassword(r *httpapi.Request) (any, error) {
	body, err := body.Decode[struct {
		ChangePassword struct {
			AdminPass string `json:"adminPass"`
		} `json:"changePassword"`
	}](r)
	if err != nil {
		return nil, err
	}
	return nil, s.SetPassword(r.Context(), r.Caller, instanceID(r), body.ChangePassword.AdminPass)
}

func (s *service) lockInstance(r *httpapi.Request) (any, error) {
	var reason *string
	if r.Version >= 73 { // before, the value may be anything and has no meaning
		body, err := body.Decode[struct {
			Lock struct {
				Reason *string `json:"locked_reason"`
			} `json:"lock"`
		}](r)
		if err != nil {
			return nil, err
		}
		reason = body.Lock.Reason
	}
	return nil, s.Lock(r.Context(), r.Caller, instanceID(r), reason)
}

func (s *service) resetState(r *httpapi.Request) (any, error) {
	body, err := body.Decode[struct {
		Reset struct {
			State instances.VMState `json:"state"`
		} `json:"os-resetState"`
	}](r)
	if err != nil {
		return nil, err
	}
	return nil, s.ResetState(r.Context(), r.Caller, instanceID(r), body.Reset.State)
}

func (s *service) unshelveInstance(r *httpapi.Request) (any, error) {
	var to *instances.Pin
	if r.Version >= 77 { // before, the value may be anything and has no meaning
		body, err := body.Decode[struct {
			Unshelve *struct {
				Zone body.Optional[string] `json:"availability_zone"`
				Host string                `json:"host"`
			} `json:"unshelve"`
		}](r)
		if err != nil {
			return nil, err
		}
		if in := body.Unshelve; in != nil {
			zone := changed(in.Zone)
			to = &instances.Pin{Host: in.Host, SetZone: zone.Set, Zone: zone.Value}
		}
	}
	return nil, s.Unshelve(r.Context(), r.Caller, instanceID(r), to)
}
