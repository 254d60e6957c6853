package native

import (
	"slices"
	"time"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/event"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/body"
	"github.com/kilonova-cloud/kilonova/server/httpapi/schema"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

type volumeView struct {
	api.Volume
	// These need other records, so events lack them.
	Type        string                 `json:"type,omitempty"`
	Health      string                 `json:"health,omitempty"`
	Attachments []api.VolumeAttachment `json:"attachments,omitzero"`
}

// viewVolume converts the fields of a volume's record that its users may see.
func viewVolume(v *volumes.Volume) *volumeView {
	view := &volumeView{Volume: api.Volume{ID: string(v.ID), ProjectID: string(v.ProjectID), Status: string(v.Status),
		SizeGiB: v.SizeGiB, TypeID: string(v.TypeID), Zone: v.Zone, Encrypted: v.Encrypted,
		Moving:    v.Move != nil,
		CreatedAt: stamp(v.CreatedAt), UpdatedAt: stamp(v.UpdatedAt)}}
	if v.Name != nil {
		view.Name = *v.Name
	}
	return view
}

// withContext adds what other records say about the volume. Only administrators see hosts.
func (view *volumeView) withContext(st state.Reader, v *volumes.Volume, admin bool) *volumeView {
	view.Type, view.Health = volumes.GetType(st, v.TypeID).Name, string(v.Health(st))
	view.Attachments = []api.VolumeAttachment{}
	for a := range volumes.VolumeAttachments(st, v.ID) {
		attachment := api.VolumeAttachment{ID: string(a.ID), InstanceID: string(a.InstanceID),
			Status: string(a.Status), Device: a.Device}
		if admin {
			attachment.Host = a.HostName
		}
		view.Attachments = append(view.Attachments, attachment)
	}
	if admin {
		view.Layout = viewVolumeLayout(st, v)
	}
	return view
}

func viewVolumeLayout(st state.Reader, v *volumes.Volume) *api.VolumeLayout {
	l := &api.VolumeLayout{Store: v.Store, Generation: v.Generation, Copies: []api.VolumeCopy{}}
	if s := volumes.GetStore(st, v.Engine, v.Store); s != nil {
		l.Engine = s.Host
	}
	if len(v.Jobs) > 0 {
		l.Job = string(v.Jobs[0].Kind)
	}
	if v.Move != nil {
		l.Job, l.TargetStore = string(volumes.JobMove), v.Move.Target.Store
	}
	for _, c := range v.Copies {
		held := api.VolumeCopy{HostID: string(c.HostID), Down: true, Stale: c.Stale, StaleAt: stamp(c.StaleAt),
			Leaving: c.Leaving, Following: c.HostID == v.Following}
		if s := volumes.GetStore(st, c.HostID, v.Store); s != nil {
			held.Host, held.Down = s.Host, s.DownAt != 0
		}
		l.Copies = append(l.Copies, held)
	}
	return l
}

// shownMessages is how many messages the view of one volume has.
const shownMessages = 5

// withMessages adds the newest messages about the volume. Their details may name hosts.
func (view *volumeView) withMessages(st state.Reader, v *volumes.Volume, admin bool) *volumeView {
	for m := range volumes.ProjectMessages(st, v.ProjectID) {
		if m.VolumeID != v.ID || len(view.Messages) == shownMessages {
			continue
		}
		message := api.VolumeMessage{Action: string(m.Action), Cause: m.Cause, RequestID: m.RequestID,
			CreatedAt: stamp(m.CreatedAt)}
		if admin {
			message.Detail = m.Detail
		}
		view.Messages = append(view.Messages, message)
	}
	return view
}

// storeReachability selects the events of stores that go down or return, which changes the health of
// volumes.
var storeReachability = event.Want{Table: "volume_stores", ID: nomadlike.StoreReachability}

func listVolumes(r *httpapi.Request) (any, error) {
	p, err := r.Page()
	if err != nil {
		return nil, err
	}
	project, all, err := requestedProject(r)
	if err != nil {
		return nil, err
	}
	st, err := view(r, event.Want{Table: "volumes", Project: projectKey(project, all)}, storeReachability)
	if err != nil {
		return nil, err
	}
	name, degraded := r.Query().Get("name"), flag(r, "degraded")
	source := volumes.ProjectVolumes(st, project)
	switch from := volumes.GetVolume(st, structs.VolumeID(p.Marker)); {
	case all && degraded:
		source = slices.Values(volumes.Unhealthy(st))
	case all:
		source = volumes.VolumesFrom(st, structs.VolumeID(p.Marker))
	case from != nil:
		source = volumes.ProjectVolumesFrom(st, project, from.CreatedAt)
	}
	found, err := httpapi.Paginate(func(yield func(*volumes.Volume) bool) {
		for v := range source {
			named := name == "" || v.Name != nil && *v.Name == name
			if named && (!degraded || v.Health(st).AtRisk()) && !yield(v) {
				return
			}
		}
	}, p, func(v *volumes.Volume) string { return string(v.ID) })
	if err != nil {
		return nil, err
	}
	out := make([]*volumeView, len(found))
	for i, v := range found {
		out[i] = viewVolume(v).withContext(st, v, r.Caller.IsAdmin())
	}
	return page(r, "volumes", out, p, func(v *volumeView) string { return v.ID }), nil
}

func showVolume(r *httpapi.Request) (any, error) {
	id := structs.VolumeID(r.Vars["id"])
	visible := func(v *volumes.Volume) bool {
		return v != nil && v.ID == id && r.Can(policy.SeeProject, policy.Target{ProjectID: v.ProjectID})
	}
	st, err := viewIf(r, func(e event.Event) bool {
		v, isVolume := e.Entity.(*volumes.Volume)
		return !isVolume || visible(v)
	}, event.Want{Table: "volumes", ID: string(id)}, storeReachability)
	if err != nil {
		return nil, err
	}
	v := volumes.GetVolume(st, id)
	if !visible(v) {
		return nil, volumes.NotFound("Volume", id)
	}
	admin := r.Caller.IsAdmin()
	view := viewVolume(v).withContext(st, v, admin).withMessages(st, v, admin)
	view.Path = viewVolumePath(r, st, v)
	return view, nil
}

// viewVolumePath returns nil for a volume without a guest.
func viewVolumePath(r *httpapi.Request, st state.Reader, v *volumes.Volume) *api.VolumePath {
	path := v.Path(st, structs.TimeOf(time.Now()))
	if path.Kind == "" {
		return nil
	}
	// Only the host knows whether it has lent the files, and whether it has got them back.
	if path.Kind == volumes.PathDirect || (path.Kind == volumes.PathLocal && v.IsDirect(st)) {
		actual, err := r.Core.VolumePath(r.Context(),
			&volumes.PathRequest{HostID: v.Engine, VolumeID: v.ID, Store: v.Store})
		if err != nil {
			actual = &volumes.Path{Kind: "unknown", Why: "its host does not answer, or is not upgraded",
				Detail: err.Error()}
		}
		if path.Kind == volumes.PathDirect || actual.Kind == volumes.PathDirect {
			path = *actual
		}
	}
	if !r.Caller.IsAdmin() {
		path.Detail = ""
	}
	return &api.VolumePath{Kind: string(path.Kind), Reason: path.Why, Detail: path.Detail}
}

var recoverSchema = schema.Must(`{"type": "object", "additionalProperties": false, "required": ["host"],
	"properties": {"host": {"type": "string", "minLength": 1, "maxLength": 255}}}`)

// recoverVolume declares that the copy on a host has the data of a volume.
func recoverVolume(r *httpapi.Request) (any, error) {
	var req struct {
		Host string `json:"host"`
	}
	if err := body.Unmarshal(r.Body, &req); err != nil {
		return nil, httpapi.BadRequest("invalid body (want host)")
	}
	st, err := r.Core.Read(r.Context())
	if err != nil {
		return nil, err
	}
	h := compute.FindHost(st, req.Host)
	if h == nil {
		return nil, httpapi.BadRequest("unknown host %q (want the id or name of a host)", req.Host)
	}
	if _, err := volumes.VolumeRecover.Propose(r.Context(), r.Core, &volumes.RecoverRequest{HostID: h.ID,
		Action: volumes.Action{VolumeID: structs.VolumeID(r.Vars["id"]), RequestID: r.Caller.RequestID,
			Now: structs.TimeOf(time.Now())}}); err != nil {
		return nil, err
	}
	return showVolume(r)
}

func (s *service) abandonMove(r *httpapi.Request) (any, error) {
	return nil, s.opts.Compute.AbandonMove(r.Context(), r.Caller, structs.VolumeID(r.Vars["id"]))
}
