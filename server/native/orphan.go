package native

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/event"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/body"
	"github.com/kilonova-cloud/kilonova/server/httpapi/schema"
)

func listOrphans(r *httpapi.Request) (any, error) {
	st, err := view(r, event.Want{Table: "orphans"})
	if err != nil {
		return nil, err
	}
	out := []api.Orphan{}
	for _, o := range slices.AppendSeq(slices.Collect(instances.Orphans(st)), instances.KeptOrphans(st)) {
		g, h := o.Guest, instances.GetHost(st, o.HostID)
		if h == nil { // only the owner's list has the kept disks of a deleted host
			continue
		}
		v := api.Orphan{InstanceID: string(g.InstanceID), HostID: string(o.HostID), Generation: g.Generation,
			Host: h.Name, PowerState: int(g.Power), VCPUs: g.VCPUs,
			MemoryMiB: g.MemoryMiB, Removing: o.Remove, Kept: o.Kept != nil}
		if ins := instances.GetInstance(st, g.InstanceID); ins != nil && !ins.Deleted() {
			v.Name, v.ProjectID, v.Flavor = ins.Name, string(ins.ProjectID), ins.Flavor.Name
		} else if v.Unknown = true; g.Origin != nil {
			v.Name, v.ProjectID, v.Flavor = g.Origin.Name, string(g.Origin.ProjectID), g.Origin.Flavor
			var ports []string
			for _, p := range g.Origin.Ports {
				ports = append(ports, string(p.ID)+"="+p.MAC)
			}
			v.Ports = strings.Join(ports, ",")
			if slot := g.Origin.Slot; slot != nil {
				v.Job, v.Slot = slot.Job, slot.Name
				v.Version = slot.Version
			}
		}
		if k := o.Kept; k != nil {
			v.Name, v.ProjectID = k.Name, string(k.ProjectID)
			v.Flavor = k.Flavor.Name
		}
		out = append(out, v)
	}
	return map[string]any{"orphans": out}, nil
}

var adoptSchema = schema.Must(`{"title": "Adoption",
	"type": "object", "additionalProperties": false, "properties": {
	"name": {"type": "string", "maxLength": 255}, "flavor": {"type": "string", "maxLength": 255},
	"project_id": {"type": "string", "pattern": "^[0-9a-zA-Z_-]{0,64}$"}}}`)

func adoptOrphan(r *httpapi.Request) (any, error) {
	var in api.Adoption
	if err := body.Unmarshal(r.Body, &in); err != nil {
		return nil, httpapi.BadRequest("invalid body (want name, flavor and project_id)")
	}
	st, h, err := hostOfPath(r)
	if err != nil {
		return nil, err
	}
	id, user := structs.InstanceID(r.Vars["instance"]), r.Caller.UserID
	if origin := originOf(st, id, h.ID); origin != nil {
		in.Name, in.ProjectID = cmp.Or(in.Name, origin.Name), cmp.Or(in.ProjectID, string(origin.ProjectID))
		if in.Flavor == "" && instances.GetFlavor(st, origin.FlavorID) != nil {
			in.Flavor = string(origin.FlavorID)
		}
		in.Flavor = cmp.Or(in.Flavor, origin.Flavor) // an operator may have created it again
		if in.ProjectID == string(origin.ProjectID) {
			user = cmp.Or(origin.UserID, user)
		}
	}
	flavor, project := structs.FlavorID(in.Flavor), structs.ProjectID(in.ProjectID)
	if flavor != "" && instances.GetFlavor(st, flavor) == nil {
		if f := instances.FlavorByName(st, in.Flavor); f != nil {
			flavor = f.ID
		}
	}
	// The projects of an external Keystone are not in the state, and cannot be checked.
	if project != "" && identities.GetProject(st, project) == nil &&
		identities.GetUser(st, r.Caller.UserID) != nil {
		return nil, httpapi.BadRequest("unknown project %s (want the id of a project)", project)
	}
	_, err = commands.OrphanAdopt.Propose(r.Context(), r.Core, &instances.OrphanAdoptRequest{
		OrphanRequest: instances.OrphanRequest{HostID: h.ID, InstanceID: id}, Name: in.Name, FlavorID: flavor,
		ProjectID: cmp.Or(project, r.Caller.ProjectID), UserID: user,
		Now: structs.TimeOf(time.Now())})
	return map[string]any{"instance_id": id}, err
}

// originOf returns the host's record of an orphan whose instance the state lacks, or nil.
func originOf(st state.Reader, id structs.InstanceID, host structs.HostID) *instances.GuestOrigin {
	o, ins := instances.GetOrphan(st, id, host), instances.GetInstance(st, id)
	if o == nil || ins != nil && !ins.Deleted() {
		return nil
	}
	return o.Guest.Origin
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
