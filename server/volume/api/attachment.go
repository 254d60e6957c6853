package api

import (
	"encoding/json"
	"net/http"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/body"
	"github.com/kilonova-cloud/kilonova/server/volume"
)

func (s service) attachmentRoutes() []httpapi.Route {
	return append([]httpapi.Route{
		{Method: http.MethodGet, Path: "/attachments", Min: 27, Rule: volume.RuleAnyUser,
			Handler: attachmentListing.pagedHandler(s.ListAttachments, s.NewestAttachments,
				func(_ *httpapi.Request, _ state.Reader, a *volumes.Attachment) object {
					return viewAttachmentSummary(a)
				})},
		{Method: http.MethodGet, Path: "/attachments/detail", Min: 27, Rule: volume.RuleAnyUser,
			Handler: attachmentListing.pagedHandler(s.ListAttachments, s.NewestAttachments, viewAttachment)},
		{Method: http.MethodPost, Path: "/attachments", Min: 27, Rule: volume.RuleCreateAttachment,
			Body: fields{"volume_uuid!": aUUID, "instance_uuid": aUUIDOrNull,
				"connector": `{"type": ["object", "null"]}`,
				"mode":      since(54, aMode)}.in("attachment"), Handler: withBody("attachment", s.createAttachment)},
		{Method: http.MethodGet, Path: "/attachments/{id}", Min: 27, Rule: volume.RuleAnyUser,
			Handler: show("attachment", s.ShowAttachment, viewAttachment)},
		{Method: http.MethodPut, Path: "/attachments/{id}", Min: 27, Rule: volume.RuleConnectAttachment,
			Body:    fields{"connector!": `{"type": "object", "minProperties": 1}`}.in("attachment"),
			Handler: withBody("attachment", s.connectAttachment)},
		{Method: http.MethodDelete, Path: "/attachments/{id}", Min: 27, Rule: volume.RuleDeleteAttachment,
			Handler: s.deleteAttachment},
	}, actions("/attachments", action{name: "os-complete", since: 44, rule: volume.RuleCompleteAttachment,
		status: http.StatusNoContent, handle: byID(s.CompleteAttachment)})...)
}

var attachmentListing = listing[volumes.Attachment]{key: "attachments",
	filters: []string{"volume_id", "status", "instance_id", "attach_status"},
	columns: map[string]column[volumes.Attachment]{
		"id":            func(_ state.Reader, a *volumes.Attachment) any { return string(a.ID) },
		"volume_id":     func(_ state.Reader, a *volumes.Attachment) any { return string(a.VolumeID) },
		"instance_id":   func(_ state.Reader, a *volumes.Attachment) any { return string(a.InstanceID) },
		"status":        func(_ state.Reader, a *volumes.Attachment) any { return string(a.Status) },
		"attach_status": func(_ state.Reader, a *volumes.Attachment) any { return string(a.Status) },
		"created_at":    func(_ state.Reader, a *volumes.Attachment) any { return a.CreatedAt },
	}}

func viewAttachmentSummary(a *volumes.Attachment) object {
	return object{"id": a.ID, "status": a.Status, "instance": nullable(a.InstanceID), "volume_id": a.VolumeID}
}

func viewAttachment(_ *httpapi.Request, rd state.Reader, a *volumes.Attachment) object {
	info := object{}
	if v := volumes.GetVolume(rd, a.VolumeID); v != nil && a.Status != volumes.AttachmentReserved {
		info = connectionData(rd, v, a.ReadOnly)
		info["driver_volume_type"], info["attachment_id"] = protocol, a.ID
	}
	o := viewAttachmentSummary(a)
	o["attached_at"], o["detached_at"] = text(body.Micros(a.AttachedAt)), ""
	o["attach_mode"], o["connection_info"] = mode(a.ReadOnly), info
	return o
}

// protocol is how guests reach the data of volumes.
const protocol = "nbd"

// connectionData describes a connection. It has no address and no secret, because only the hosts of
// the cluster reach the data.
func connectionData(rd state.Reader, v *volumes.Volume, readOnly bool) object {
	data := object{"volume_id": v.ID, "access_mode": mode(readOnly), "encrypted": v.Encrypted, "qos_specs": nil,
		"cacheable": false, "discard": true, "enforce_multipath": false}
	if q := volumes.GetQoS(rd, volumes.GetType(rd, v.TypeID).QoSID); q != nil && q.Consumer != "back-end" {
		data["qos_specs"] = orEmpty(q.Specs)
	}
	return data
}

func mode(readOnly bool) string {
	if readOnly {
		return "ro"
	}
	return "rw"
}

type attachmentBody struct {
	VolumeID   structs.VolumeID   `json:"volume_uuid"`
	InstanceID structs.InstanceID `json:"instance_uuid"`
	Connector  json.RawMessage    `json:"connector"`
	Mode       string             `json:"mode"`
}

// maxConnector limits the bytes of a connector, which every server keeps in memory.
const maxConnector = 4096

// connector returns the connector of a body. An empty object is none.
func (b attachmentBody) connector() (volume.Connector, error) {
	var keys map[string]any
	if len(b.Connector) > maxConnector {
		return volume.Connector{}, httpapi.BadRequest("The connector has %d bytes (want at most %d).", len(b.Connector),
			maxConnector)
	}
	if json.Unmarshal(b.Connector, &keys) != nil || len(keys) == 0 {
		return volume.Connector{ReadOnly: b.Mode == "ro"}, nil
	}
	c := volume.Connector{JSON: b.Connector, ReadOnly: b.Mode == "ro" || keys["mode"] == "ro"}
	c.HostName, _ = keys["host"].(string)
	c.Device, _ = keys["mountpoint"].(string)
	return c, nil
}

func (s service) createAttachment(r *httpapi.Request, b attachmentBody) (any, error) {
	c, err := b.connector()
	if err != nil {
		return nil, err
	}
	a, err := s.CreateAttachment(r.Context(), r.Caller, volume.AttachmentSpec{VolumeID: b.VolumeID,
		InstanceID: b.InstanceID, Connector: c})
	if err != nil {
		return nil, err
	}
	return object{"attachment": viewAttachment(r, r.Core.Stale(), a)}, nil
}

func (s service) connectAttachment(r *httpapi.Request, b attachmentBody) (any, error) {
	c, err := b.connector()
	if err != nil {
		return nil, err
	}
	a, err := s.ConnectAttachment(r.Context(), r.Caller, pathID[structs.AttachmentID](r), c)
	if err != nil {
		return nil, err
	}
	return object{"attachment": viewAttachment(r, r.Core.Stale(), a)}, nil
}

func (s service) deleteAttachment(r *httpapi.Request) (any, error) {
	left, err := s.DeleteAttachment(r.Context(), r.Caller, pathID[structs.AttachmentID](r))
	return object{"attachments": viewAll(left, viewAttachmentSummary)}, err
}
