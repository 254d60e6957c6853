package cinder

import (
	"cmp"
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// attachment is an attachment of Cinder. It does not show its host.
type attachment struct {
	ID         string
	Status     volumes.AttachmentStatus
	InstanceID structs.InstanceID `json:"instance"`
	VolumeID   structs.VolumeID   `json:"volume_id"`
	Info       json.RawMessage    `json:"connection_info"` // may have a password
}

func (a attachment) id() string { return a.ID }

// attachments returns those of one instance to one volume.
func (a *API) attachments(ctx context.Context, ins structs.InstanceID, id structs.VolumeID) ([]attachment, error) {
	all, err := list[attachment](ctx, a, "attachment", url.Values{"all_tenants": {"1"}, "volume_id": {string(id)}})
	return slices.DeleteFunc(all, func(at attachment) bool { return at.InstanceID != ins || at.VolumeID != id }), err
}

// attach creates an attachment. Without a connector it only reserves the volume.
func (a *API) attach(ctx context.Context, ins structs.InstanceID, id structs.VolumeID,
	connector object) (*attachment, error) {
	body := object{"instance_uuid": ins, "volume_uuid": id}
	if connector != nil {
		body["connector"] = connector
	}
	return one[attachment](ctx, a, http.MethodPost, "attachment", "", body)
}

// connect gives a reserved attachment its connector. Cinder refuses that if the volume has no
// multiattach and another attachment has a connector.
func (a *API) connect(ctx context.Context, id string, connector object) (*attachment, error) {
	return one[attachment](ctx, a, http.MethodPut, "attachment", id, object{"connector": connector})
}

// complete makes the volume of an attachment in-use.
func (a *API) complete(ctx context.Context, id string) error {
	return a.call(ctx, http.MethodPost, pathOf("attachment", id)+"/action", object{"os-complete": nil}, nil)
}

// detach deletes an attachment, if it exists.
func (a *API) detach(ctx context.Context, id string) error {
	return ignoreMissing(a.call(ctx, http.MethodDelete, pathOf("attachment", id), nil, nil))
}

// connector returns that of a connection, with the keys of os-brick that drivers of Cinder expect.
func (s *settlement) connector(c *volumes.Connection, device string) object {
	attributes := hostAttributes(s.leader.Stale(), c.HostID)
	connector := object{"host": c.Connector.Host, "ip": c.Connector.IP, "initiator": c.Connector.Initiator,
		"os_type":  cmp.Or(attributes[volumes.AttributeOSType], "linux"),
		"platform": cmp.Or(attributes[volumes.AttributePlatform], "x86_64"), "mountpoint": device,
		"multipath": attributes[volumes.AttributeMultipath] == "true"}
	if nqn := attributes[volumes.AttributeNQN]; nqn != "" {
		connector["nqn"] = nqn
		connector["nvme_hostid"] = attributes[volumes.AttributeNVMeHostID]
		connector["nvme_native_multipath"] = attributes[volumes.AttributeNVMeMultipath] == "true"
	}
	return connector
}

func hostAttributes(r state.Reader, id structs.HostID) map[string]string {
	if h := instances.GetHost(r, id); h != nil {
		return h.Attributes
	}
	return nil
}
