package api

import (
	"cmp"
	"net/http"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/body"
	"github.com/kilonova-cloud/kilonova/server/volume"
)

func (s service) groupRoutes() []httpapi.Route {
	const (
		ids   = `{"type": ["string", "null"], "maxLength": 65535}`
		types = `{"type": "array", "minItems": 1, "maxItems": 255, "uniqueItems": true, "items": ` + aText + `}`
	)
	copyGroup := action{name: "create-from-src", since: 14, rule: volume.RuleCreateGroup,
		handle: withAction(s.copyGroup),
		fields: fields{"name": aTextOrNull, "description": aTextOrNull, "group_snapshot_id": aUUIDOrNull,
			"source_group_id": aUUIDOrNull}}
	withoutID := actions("/groups", copyGroup)
	withoutID[0].Path = "/groups/action"
	return from(13, slices.Concat([]httpapi.Route{
		{Method: http.MethodGet, Path: "/groups", Rule: volume.RuleListGroups,
			Handler: groupListing.handler(s.ListGroups, viewGroupName)},
		{Method: http.MethodGet, Path: "/groups/detail", Rule: volume.RuleListGroups,
			Handler: groupListing.handler(s.ListGroups, viewGroup)},
		{Method: http.MethodPost, Path: "/groups", Rule: volume.RuleCreateGroup, Status: http.StatusAccepted,
			Body: fields{"name": aTextOrNull, "description": aTextOrNull, "group_type!": aText, "volume_types!": types,
				"availability_zone": aTextOrNull}.in("group"), Handler: withBody("group", s.createGroup)},
		{Method: http.MethodGet, Path: "/groups/{id}", Rule: volume.RuleShowGroup,
			Handler: show("group", s.ShowGroup, viewGroup)},
		{Method: http.MethodPut, Path: "/groups/{id}", Rule: volume.RuleUpdateGroup, Status: http.StatusAccepted,
			Body: fields{"name": aTextOrNull, "description": aTextOrNull, "add_volumes": ids,
				"remove_volumes": ids}.in("group"), Handler: withBody("group", s.updateGroup)},
	}, withoutID, actions("/groups", copyGroup,
		action{name: "delete", rule: volume.RuleDeleteGroup, fields: fields{"delete-volumes": aBool},
			handle: withAction(s.deleteGroup)},
		action{name: "reset_status", since: 20, rule: volume.RuleResetGroup, handle: withAction(s.resetGroup),
			fields: fields{"status!": oneOf("creating available updating in-use deleting deleted error error_deleting")}},
		action{name: "enable_replication", since: 38, rule: volume.RuleEnableReplication, handle: s.replicate},
		action{name: "disable_replication", since: 38, rule: volume.RuleDisableReplication, handle: s.replicate},
		action{name: "failover_replication", since: 38, rule: volume.RuleFailoverReplication, handle: s.replicate},
		action{name: "list_replication_targets", since: 38, rule: volume.RuleListReplication, status: http.StatusOK,
			handle: s.replicate},
	)))
}

var groupListing = listing[volumes.Group]{key: "groups", linksKey: "group_links", filters: []string{"name~"},
	handled: []string{"list_volume"},
	columns: map[string]column[volumes.Group]{
		"id":                func(_ state.Reader, g *volumes.Group) any { return g.ID },
		"name":              func(_ state.Reader, g *volumes.Group) any { return text(g.Name) },
		"description":       func(_ state.Reader, g *volumes.Group) any { return text(g.Description) },
		"status":            func(_ state.Reader, g *volumes.Group) any { return string(g.Status) },
		"availability_zone": func(rd state.Reader, g *volumes.Group) any { return groupZone(rd, g) },
		"group_type_id":     func(_ state.Reader, g *volumes.Group) any { return g.TypeID },
		"created_at":        func(_ state.Reader, g *volumes.Group) any { return g.CreatedAt },
	}}

// defaultZone is Cinder's default availability zone, and that of hosts.
const defaultZone = "nova"

// groupZone returns the zone of a group. Clients need one also for a group that has not asked for
// any, and whose volumes may therefore be in any zone.
func groupZone(rd state.Reader, g *volumes.Group) string {
	if g.Zone != "" {
		return g.Zone
	}
	var zones []string
	for store := range volumes.Stores(rd) {
		if store.Zone == defaultZone {
			return defaultZone
		}
		zones = append(zones, store.Zone)
	}
	slices.Sort(zones)
	return cmp.Or(append(zones, defaultZone)...)
}

func viewGroupName(_ *httpapi.Request, _ state.Reader, g *volumes.Group) object {
	return object{"id": g.ID, "name": g.Name}
}

func viewGroup(r *httpapi.Request, rd state.Reader, g *volumes.Group) object {
	o := object{"id": g.ID, "name": g.Name, "description": g.Description, "status": g.Status, "group_type": g.TypeID,
		"volume_types": g.VolumeTypes, "availability_zone": groupZone(rd, g), "created_at": body.Micros(g.CreatedAt)}
	add := adder(r, o)
	add(14, "group_snapshot_id", nullable(g.SnapshotID))
	add(14, "source_group_id", nullable(g.SourceID))
	add(38, "replication_status", "disabled")
	if listed, _ := queryBool(r, "list_volume"); listed {
		ids := []structs.VolumeID{}
		for v := range volumes.GroupVolumes(rd, g.ID) {
			ids = append(ids, v.ID)
		}
		add(25, "volumes", ids)
	}
	if r.Can(volume.RuleShowGroupProject, r.Caller.Own()) {
		add(58, "project_id", g.ProjectID)
	}
	return o
}

type groupBody struct {
	labels
	Type        string   `json:"group_type"`
	VolumeTypes []string `json:"volume_types"`
	Zone        string   `json:"availability_zone"`
	SnapshotID  string   `json:"group_snapshot_id"`
	SourceID    string   `json:"source_group_id"`
	Add         string   `json:"add_volumes"`
	Remove      string   `json:"remove_volumes"`
}

func (s service) createGroup(r *httpapi.Request, b groupBody) (any, error) {
	g, err := s.CreateGroup(r.Context(), r.Caller, volume.GroupSpec{Name: b.name(), Description: b.description(),
		Type: b.Type, VolumeTypes: b.VolumeTypes, Zone: b.Zone, SnapshotID: b.SnapshotID, SourceID: b.SourceID})
	if err != nil {
		return nil, err
	}
	return object{"group": viewGroupName(r, nil, g)}, nil
}

func (s service) copyGroup(r *httpapi.Request, b groupBody) (any, error) {
	if (b.SnapshotID == "") == (b.SourceID == "") {
		return nil, httpapi.BadRequest("Specify either group_snapshot_id or source_group_id.")
	}
	return s.createGroup(r, b)
}

// splitIDs returns the ids in a text that separates them by commas.
func splitIDs(text string) (ids []structs.VolumeID) {
	for id := range strings.FieldsFuncSeq(text, func(c rune) bool { return c == ',' || c == ' ' }) {
		ids = append(ids, structs.VolumeID(id))
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}

func (s service) updateGroup(r *httpapi.Request, b groupBody) (any, error) {
	e, add, remove := b.edit(), splitIDs(b.Add), splitIDs(b.Remove)
	e.Name.Set, e.Description.Set = e.Name.Value != nil, e.Description.Value != nil // clients send null to keep one
	if !e.Name.Set && !e.Description.Set && len(add)+len(remove) == 0 {
		return nil, httpapi.BadRequest("Specify the name, description, add_volumes or remove_volumes to update.")
	}
	return nil, s.UpdateGroup(r.Context(), r.Caller, r.Vars["id"], e, add, remove)
}

func (s service) deleteGroup(r *httpapi.Request, b map[string]body.FlexBool) (any, error) {
	return nil, s.DeleteGroup(r.Context(), r.Caller, r.Vars["id"], bool(b["delete-volumes"]))
}

func (s service) resetGroup(r *httpapi.Request, b statusBody) (any, error) {
	return nil, s.ResetGroup(r.Context(), r.Caller, r.Vars["id"], b.status())
}

func (s service) replicate(r *httpapi.Request) (any, error) {
	return nil, s.Replicate(r.Context(), r.Caller, r.Route.Rule, r.Vars["id"])
}
