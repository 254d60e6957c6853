package api

import (
	"net/http"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/volume"
)

// legacyRoutes returns the actions by which clients attached volumes before microversion 3.27.
func (s service) legacyRoutes() []httpapi.Route {
	const anyConnector = `{"type": ["string", "object", "null"]}`
	detach := fields{"attachment_id": aUUIDOrNull}.object()
	detach["type"] = []string{"object", "null"}
	return append(actions("/volumes",
		s.step("os-reserve", volumes.StepReserve),
		s.step("os-unreserve", volumes.StepUnreserve),
		s.step("os-begin_detaching", volumes.StepBeginDetach),
		s.step("os-roll_detaching", volumes.StepUndoDetach),
		action{name: "os-initialize_connection", rule: volume.RuleConnect, status: http.StatusOK,
			fields: fields{"connector!": `{"type": ["string", "object"]}`}, handle: s.initializeConnection},
		action{name: "os-terminate_connection", rule: volume.RuleDisconnect, fields: fields{"connector!": anyConnector},
			handle: byID(s.Disconnect)},
		action{name: "os-attach", rule: volume.RuleAttach, handle: withAction(s.attach),
			fields: fields{"mountpoint!": aText, "instance_uuid": aUUID, "host_name": aTextOrNull, "mode": aMode}},
		action{name: "os-force_detach", rule: volume.RuleForceDetach, handle: withAction(s.forceDetach),
			fields: fields{"connector": anyConnector, "attachment_id": aTextOrNull}},
	), httpapi.Route{Method: http.MethodPost, Path: "/volumes/{id}/action", Action: "os-detach",
		Rule:   volume.RuleDetach,
		Status: http.StatusAccepted, Body: wrapped("os-detach", detach), Handler: withAction(s.detach)})
}

func (s service) step(name string, step volumes.Step) action {
	return action{name: name, rule: volume.StepRules[step], handle: func(r *httpapi.Request) (any, error) {
		return nil, s.Step(r.Context(), r.Caller, volumeID(r), step)
	}}
}

func (s service) initializeConnection(r *httpapi.Request) (any, error) {
	rd, v, err := s.Connectable(r.Context(), r.Caller, volumeID(r))
	if err != nil {
		return nil, err
	}
	return object{"connection_info": object{"driver_volume_type": protocol, "enforce_multipath": false,
		"data": connectionData(rd, v, v.ReadOnly != nil && *v.ReadOnly)}}, nil
}

type attachBody struct {
	InstanceID structs.InstanceID `json:"instance_uuid"`
	HostName   string             `json:"host_name"`
	Device     string             `json:"mountpoint"`
	Mode       string             `json:"mode"`
}

func (s service) attach(r *httpapi.Request, b attachBody) (any, error) {
	return nil, s.Attach(r.Context(), r.Caller, volume.AttachmentSpec{VolumeID: volumeID(r), InstanceID: b.InstanceID,
		Connector: volume.Connector{HostName: b.HostName, Device: b.Device, ReadOnly: b.Mode == "ro"},
		Writable:  b.Mode != "ro"})
}

type detachBody struct {
	ID structs.AttachmentID `json:"attachment_id"`
}

func (s service) detach(r *httpapi.Request, b detachBody) (any, error) {
	return nil, s.Detach(r.Context(), r.Caller, volumeID(r), b.ID)
}

func (s service) forceDetach(r *httpapi.Request, b detachBody) (any, error) {
	return nil, s.ForceDetach(r.Context(), r.Caller, volumeID(r), b.ID)
}
