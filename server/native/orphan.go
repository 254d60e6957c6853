package native

import (
	"cmp"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/event"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/body"
	"github.com/kilonova-cloud/kilonova/server/httpapi/schema"
)

type orphanView struct {
	InstanceID string `json:"instance_id"`
	Name       string `json:"name"` // of the instance; "" if the cluster has none
	HostID     string `json:"host_id"`
	Host       string `json:"host"`
	Generation uint64 `json:"generation"`
	PowerState int    `json:"power_state"`
	VCPUs      int64  `json:"vcpus"`
	MemoryMiB  int64  `json:"memory_mib"`
	Removing   bool   `json:"removing"`
}

func listOrphans(r *httpapi.Request) (any, error) {
	st, err := view(r, event.Want{Table: "orphans"})
	if err != nil {
		return nil, err
	}
	out := []orphanView{}
	for o := range instances.Orphans(st) {
		g := o.Guest
		v := orphanView{InstanceID: string(g.InstanceID), HostID: string(o.HostID), Generation: g.Generation,
			Host: instances.GetHost(st, o.HostID).Name, PowerState: int(g.Power), VCPUs: g.VCPUs,
			MemoryMiB: g.MemoryMiB, Removing: o.Remove}
		if ins := instances.GetInstance(st, g.InstanceID); ins != nil && !ins.Deleted() {
			v.Name = ins.Name
		}
		out = append(out, v)
	}
	return map[string]any{"orphans": out}, nil
}

var adoptSchema = schema.Must(`{"type": "object", "additionalProperties": false, "properties": {
	"name": {"type": "string", "maxLength": 255}, "flavor": {"type": "string", "maxLength": 255},
	"project_id": {"type": "string", "pattern": "^[0-9a-zA-Z_-]{0,64}$"}}}`)

func adoptOrphan(r *httpapi.Request) (any, error) {
	var in struct {
		Name      string            `json:"name"`
		Flavor    structs.FlavorID  `json:"flavor"`
		ProjectID structs.ProjectID `json:"project_id"`
	}
	if err := body.Unmarshal(r.Body, &in); err != nil {
		return nil, httpapi.BadRequest("invalid body (want name, flavor and project_id)")
	}
	st, h, err := hostOfPath(r)
	if err != nil {
		return nil, err
	}
	if in.Flavor != "" && instances.GetFlavor(st, in.Flavor) == nil {
		if f := instances.FlavorByName(st, string(in.Flavor)); f != nil {
			in.Flavor = f.ID
		}
	}
	// The projects of an external Keystone are not in the state, and cannot be checked.
	if in.ProjectID != "" && identities.GetProject(st, in.ProjectID) == nil &&
		identities.GetUser(st, r.Caller.UserID) != nil {
		return nil, httpapi.BadRequest("unknown project %s (want the id of a project)", in.ProjectID)
	}
	id := structs.InstanceID(r.Vars["instance"])
	_, err = commands.OrphanAdopt.Propose(r.Context(), r.Core, &instances.OrphanAdoptRequest{
		OrphanRequest: instances.OrphanRequest{HostID: h.ID, InstanceID: id}, Name: in.Name, FlavorID: in.Flavor,
		ProjectID: cmp.Or(in.ProjectID, r.Caller.ProjectID), UserID: r.Caller.UserID,
		Now: structs.TimeOf(time.Now())})
	return map[string]any{"instance_id": id}, err
}

func removeOrphan(r *httpapi.Request) (any, error) {
	_, h, err := hostOfPath(r)
	if err != nil {
		return nil, err
	}
	_, err = commands.OrphanRemove.Propose(r.Context(), r.Core, &instances.OrphanRequest{
		HostID: h.ID, InstanceID: structs.InstanceID(r.Vars["instance"])})
	return nil, err
}
