package api

import (
	"net/http"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/compute/api/request"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/body"
)

const attachmentPolicy = "os_compute_api:os-volumes-attachments:"

func (s *service) attachmentRoutes() []httpapi.Route {
	const all, one = "/servers/{server_id}/os-volume_attachments", "/servers/{server_id}/os-volume_attachments/{id}"
	return []httpapi.Route{
		{Method: http.MethodGet, Path: all, Rule: httpapi.ReaderOrAdmin(attachmentPolicy + "index"),
			Query: attachmentListQuery, Handler: s.listAttachments},
		{Method: http.MethodPost, Path: all, Rule: compute.RuleAttachVolume,
			Body: attachSchema, Handler: s.attachVolume},
		{Method: http.MethodGet, Path: one, Rule: httpapi.ReaderOrAdmin(attachmentPolicy + "show"), Query: openQuery,
			Handler: s.showAttachment},
		{Method: http.MethodPut, Path: one, Max: lastSwapOnly, Rule: compute.RuleSwapVolume,
			Body:   attachmentUpdateSchema,
			Status: http.StatusAccepted, Handler: s.swapVolume},
		// The rule depends on the body, so the service checks it.
		{Method: http.MethodPut, Path: one, Min: lastSwapOnly + 1,
			Rule: httpapi.Authenticated("os_compute_api:os-volumes-attachments"), Body: attachmentUpdateSchema,
			Status: http.StatusAccepted, Handler: s.updateAttachment},
		{Method: http.MethodDelete, Path: one, Rule: compute.RuleDetachVolume,
			Status: http.StatusAccepted, Handler: s.detachVolume},
	}
}

// lastSwapOnly is the last microversion in which PUT can only replace the volume by another one.
const lastSwapOnly = 84

const deviceSchema = `{"type": ["string", "null"], "pattern": "(^/dev/x{0,1}[a-z]{0,1}d{0,1})([a-z]+)[0-9]*$"}`

var (
	attachmentListQuery = request.Schema(
		`{"type": "object", "x-closed-from": 75, "properties": {"limit": @limit, "offset": @limit}}`)

	attachSchema = request.Schema(
		`{"type": "object", "additionalProperties": false, "required": ["volumeAttachment"], "properties": {
		"volumeAttachment": {"type": "object", "additionalProperties": false, "required": ["volumeId"], "properties": {
			"volumeId": @uuid, "device": ` + deviceSchema + `,
			"tag": {"x-min": 49, "type": "string", "pattern": "^[^,/]*$", "minLength": 1, "maxLength": 60},
			"delete_on_termination": {"x-min": 79, "allOf": [@bool]}}}}}`)

	attachmentUpdateSchema = request.Schema(
		`{"type": "object", "additionalProperties": false, "required": ["volumeAttachment"], "properties": {
		"volumeAttachment": {"type": "object", "additionalProperties": false, "required": ["volumeId"], "x-when": [
			{"max": 84, "schema": {"properties": {"volumeId": @uuid}}},
			{"min": 85, "schema": {"properties": {"volumeId": @uuid, "device": ` + deviceSchema +
			`, "tag": @tag, "delete_on_termination": @bool,
				"serverId": @uuid, "id": @uuid}}}]}}}`)
)

// shelvedSince is the first microversion that attaches and detaches volumes of shelved instances.
const shelvedSince = 20

// multiattachSince is the first microversion that takes volumes with several attachments.
const multiattachSince = 60

func attachmentView(r *httpapi.Request, ins *instances.Instance, a *compute.Attachment) map[string]any {
	v := map[string]any{"volumeId": a.VolumeID, "serverId": ins.ID}
	if a.Device != "" {
		v["device"] = a.Device
	}
	tagged(r, v, a.Tag)
	if r.Version >= 79 {
		v["delete_on_termination"] = a.DeleteOnTermination
	}
	if r.Version >= 89 {
		v["attachment_id"], v["bdm_uuid"] = a.ID, a.DeviceID
	} else {
		v["id"] = a.VolumeID
	}
	return v
}

func (s *service) listAttachments(r *httpapi.Request) (any, error) {
	_, ins, err := s.instance(r)
	if err != nil {
		return nil, err
	}
	p, err := r.Page()
	if err != nil {
		return nil, err
	}
	found, err := s.Attachments.Attachments(r.Context(), r.Caller, ins)
	if err != nil {
		return nil, err
	}
	list := []map[string]any{}
	for _, a := range httpapi.Slice(r, found, p) {
		list = append(list, attachmentView(r, ins, &a))
	}
	return map[string]any{"volumeAttachments": list}, nil
}

func (s *service) showAttachment(r *httpapi.Request) (any, error) {
	_, ins, err := s.instance(r)
	if err != nil {
		return nil, err
	}
	a, err := s.Attachment(r.Context(), r.Caller, ins, r.Vars["id"])
	if err != nil {
		return nil, err
	}
	if a == nil {
		return nil, compute.NotAttached(ins, r.Vars["id"])
	}
	return map[string]any{"volumeAttachment": attachmentView(r, ins, a)}, nil
}

func (s *service) attachVolume(r *httpapi.Request) (any, error) {
	body, err := body.Decode[struct {
		Attachment struct {
			VolumeID string        `json:"volumeId"`
			Device   string        `json:"device"`
			Tag      string        `json:"tag"`
			Delete   body.FlexBool `json:"delete_on_termination"`
		} `json:"volumeAttachment"`
	}](r)
	if err != nil {
		return nil, err
	}
	in := &body.Attachment
	made, err := s.AttachVolume(r.Context(), r.Caller, instanceID(r), compute.AttachmentSpec{VolumeID: in.VolumeID,
		Device: in.Device, Tag: in.Tag, DeleteOnTermination: bool(in.Delete), AwaitHost: true,
		Multiattach: r.Version >= multiattachSince}, r.Version >= shelvedSince)
	if err != nil {
		return nil, err
	}
	if r.Version >= 101 {
		return httpapi.Reply{Status: http.StatusAccepted}, nil
	}
	// Unlike attachmentView, this response keeps the id from 2.89 on.
	v := map[string]any{"id": made.VolumeID, "volumeId": made.VolumeID, "serverId": instanceID(r), "device": nil}
	if made.Device != "" {
		v["device"] = made.Device
	}
	tagged(r, v, made.Tag)
	if r.Version >= 79 {
		v["delete_on_termination"] = made.DeleteOnTermination
	}
	return map[string]any{"volumeAttachment": v}, nil
}

type attachmentUpdateBody struct {
	Attachment struct {
		VolumeID string                `json:"volumeId"`
		ID       *string               `json:"id"`
		ServerID *string               `json:"serverId"`
		Device   body.Optional[string] `json:"device"`
		Tag      *string               `json:"tag"`
		Delete   *body.FlexBool        `json:"delete_on_termination"`
	} `json:"volumeAttachment"`
}

func (s *service) swapVolume(r *httpapi.Request) (any, error) {
	body, err := body.Decode[attachmentUpdateBody](r)
	if err != nil {
		return nil, err
	}
	return nil, s.SwapVolume(r.Context(), r.Caller, instanceID(r), r.Vars["id"], body.Attachment.VolumeID)
}

func (s *service) updateAttachment(r *httpapi.Request) (any, error) {
	body, err := body.Decode[attachmentUpdateBody](r)
	if err != nil {
		return nil, err
	}
	in := &body.Attachment
	return nil, s.UpdateAttachment(r.Context(), r.Caller, instanceID(r), r.Vars["id"], compute.AttachmentChange{
		VolumeID: in.VolumeID, ID: in.ID, ServerID: in.ServerID, Tag: in.Tag, Device: changed(in.Device),
		DeleteOnTermination: (*bool)(in.Delete)})
}

func (s *service) detachVolume(r *httpapi.Request) (any, error) {
	return nil, s.DetachVolume(r.Context(), r.Caller, instanceID(r), r.Vars["id"], r.Version >= shelvedSince)
}
