package api

import (
	"cmp"
	"net/http"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/body"
	"github.com/kilonova-cloud/kilonova/server/policy"
	"github.com/kilonova-cloud/kilonova/server/volume"
)

func (s service) snapshotRoutes() []httpapi.Route {
	return append([]httpapi.Route{
		{Method: http.MethodGet, Path: "/snapshots", Rule: volume.RuleListSnapshots,
			Handler: snapshotListing.handler(s.ListSnapshots, viewSnapshotSummary)},
		{Method: http.MethodGet, Path: "/snapshots/detail", Rule: volume.RuleListSnapshots,
			Handler: snapshotListing.handler(s.ListSnapshots, viewSnapshotDetail)},
		{Method: http.MethodPost, Path: "/snapshots", Rule: volume.RuleCreateSnapshot, Status: http.StatusAccepted,
			Body: fields{"volume_id!": aUUIDOrNull, "force": aBool,
				"metadata": orNull(aMetadata)}.withLabels().in("snapshot"),
			Handler: withBody("snapshot", s.createSnapshot)},
		{Method: http.MethodGet, Path: "/snapshots/{id}", Rule: volume.RuleShowSnapshot, Handler: s.showSnapshot},
		{Method: http.MethodDelete, Path: "/snapshots/{id}", Rule: volume.RuleDeleteSnapshot,
			Status: http.StatusAccepted, Handler: byID(s.DeleteSnapshot)},
		{Method: http.MethodPut, Path: "/snapshots/{id}", Rule: volume.RuleUpdateSnapshot,
			Body: fields{}.withLabels().in("snapshot"), Handler: withBody("snapshot", s.updateSnapshot)},
	}, actions("/snapshots",
		action{name: "os-force_delete", rule: volume.RuleForceDeleteSnapshot, handle: byID(s.ForceDeleteSnapshot)},
		action{name: "os-reset_status", rule: volume.RuleResetSnapshot, handle: withAction(s.resetSnapshot),
			fields: fields{"status!": oneOf("creating available deleting error error_deleting backing-up restoring")}},
		action{name: "os-update_snapshot_status", rule: volume.RuleReportSnapshot, handle: withAction(s.reportSnapshot),
			fields: fields{"status!": aText, "progress": `{"type": "string", "pattern": "^(100|[0-9]{1,2})%$"}`}},
	)...)
}

var snapshotListing = listing[volumes.Snapshot]{key: "snapshots",
	filters: []string{"name~", "status", "volume_id", "metadata", "availability_zone", "consumes_quota"},
	since:   map[string]httpapi.Microversion{"metadata": 22, "consumes_quota": 65},
	columns: map[string]column[volumes.Snapshot]{
		"id":             func(_ state.Reader, s *volumes.Snapshot) any { return string(s.ID) },
		"name":           func(_ state.Reader, s *volumes.Snapshot) any { return text(s.Name) },
		"description":    func(_ state.Reader, s *volumes.Snapshot) any { return text(s.Description) },
		"status":         func(_ state.Reader, s *volumes.Snapshot) any { return string(s.Status) },
		"volume_id":      func(_ state.Reader, s *volumes.Snapshot) any { return string(s.VolumeID) },
		"volume_size":    func(_ state.Reader, s *volumes.Snapshot) any { return s.SizeGiB },
		"user_id":        func(_ state.Reader, s *volumes.Snapshot) any { return string(s.UserID) },
		"metadata":       func(_ state.Reader, s *volumes.Snapshot) any { return s.Metadata },
		"created_at":     func(_ state.Reader, s *volumes.Snapshot) any { return s.CreatedAt },
		"updated_at":     func(_ state.Reader, s *volumes.Snapshot) any { return s.UpdatedAt },
		"consumes_quota": func(state.Reader, *volumes.Snapshot) any { return true },

		"group_snapshot_id": func(_ state.Reader, s *volumes.Snapshot) any { return s.GroupSnapshotID },
		"availability_zone": func(rd state.Reader, s *volumes.Snapshot) any {
			if v := volumes.GetVolume(rd, s.VolumeID); v != nil {
				return v.Zone
			}
			return ""
		},
	}}

func viewSnapshotSummary(_ *httpapi.Request, _ state.Reader, s *volumes.Snapshot) object {
	return object{"id": s.ID, "name": s.Name, "description": s.Description, "volume_id": s.VolumeID,
		"status": s.Status, "size": s.SizeGiB, "metadata": orEmpty(s.Metadata),
		"created_at": body.Micros(s.CreatedAt), "updated_at": updatedAt(s.CreatedAt, s.UpdatedAt)}
}

// viewSnapshot returns a snapshot as the answers to POST and PUT have it.
func viewSnapshot(r *httpapi.Request, s *volumes.Snapshot) object {
	o := viewSnapshotSummary(r, nil, s)
	add := adder(r, o)
	add(14, "group_snapshot_id", nullable(s.GroupSnapshotID))
	add(41, "user_id", s.UserID)
	add(65, "consumes_quota", true)
	return o
}

func viewSnapshotDetail(r *httpapi.Request, _ state.Reader, s *volumes.Snapshot) object {
	o := viewSnapshot(r, s)
	if r.Can(volume.RuleSnapshotAttributes, policy.Target{UserID: s.UserID, ProjectID: s.ProjectID}) {
		progress := "100%"
		if s.Status == volumes.Creating || s.Status == volumes.Error {
			progress = cmp.Or(s.Progress, "0%")
		}
		o["os-extended-snapshot-attributes:project_id"] = s.ProjectID
		o["os-extended-snapshot-attributes:progress"] = progress
	}
	return o
}

func (s service) showSnapshot(r *httpapi.Request) (any, error) {
	snap, err := s.Snapshot(r.Context(), r.Caller, pathID[structs.SnapshotID](r))
	if err != nil {
		return nil, err
	}
	return object{"snapshot": viewSnapshotDetail(r, nil, snap)}, nil
}

type createSnapshotBody struct {
	labels
	VolumeID structs.VolumeID  `json:"volume_id"`
	Force    *body.FlexBool    `json:"force"`
	Metadata map[string]string `json:"metadata"`
}

func (s service) createSnapshot(r *httpapi.Request, b createSnapshotBody) (any, error) {
	force := b.Force != nil && bool(*b.Force)
	if r.Version >= 66 && b.Force != nil && !force {
		return nil, httpapi.BadRequest("Since microversion 3.66 force cannot be false. Leave it out.")
	}
	snap, err := s.CreateSnapshot(r.Context(), r.Caller, volume.SnapshotSpec{VolumeID: b.VolumeID, Name: b.name(),
		Description: b.description(), Metadata: b.Metadata, InUse: force || r.Version >= 66})
	if err != nil {
		return nil, err
	}
	return object{"snapshot": viewSnapshot(r, snap)}, nil
}

func (s service) updateSnapshot(r *httpapi.Request, b labels) (any, error) {
	e := b.edit()
	snap, err := s.UpdateSnapshot(r.Context(), r.Caller, pathID[structs.SnapshotID](r), e.Name, e.Description)
	if err != nil {
		return nil, err
	}
	return object{"snapshot": viewSnapshot(r, snap)}, nil
}

func (s service) resetSnapshot(r *httpapi.Request, b statusBody) (any, error) {
	return nil, s.ResetSnapshot(r.Context(), r.Caller, pathID[structs.SnapshotID](r), b.status())
}

type reportBody struct {
	statusBody
	Progress string `json:"progress"`
}

func (s service) reportSnapshot(r *httpapi.Request, b reportBody) (any, error) {
	return nil, s.ReportSnapshot(r.Context(), r.Caller, pathID[structs.SnapshotID](r), b.status(), b.Progress)
}
