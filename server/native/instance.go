package native

import (
	"cmp"
	"iter"
	"slices"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/event"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// instanceView is an instance without its user data, keys and scheduler hints. Only administrators
// see the fields that name hosts.
type instanceView struct {
	api.Instance
	Operation *operationView `json:"operation,omitempty"`
}

// viewInstance converts an instance's record. See withContext for the fields that come from other
// records.
func viewInstance(i *instances.Instance, admin bool) *instanceView {
	v := &instanceView{Instance: api.Instance{ID: string(i.ID), Name: i.Name, ProjectID: string(i.ProjectID),
		UserID: string(i.UserID), VMState: string(i.VM), TaskState: string(i.Task),
		PowerState: int(i.Power), Progress: i.Progress, ImageID: string(i.ImageID), KeyName: i.KeyName,
		Metadata: i.Metadata, Tags: list(i.Tags), Zone: i.Zone, OnPartition: string(i.OnPartition()),
		Flavor: api.Flavor{ID: string(i.Flavor.ID), Name: i.Flavor.Name, VCPUs: i.Flavor.VCPUs,
			MemoryMiB: i.Flavor.MemoryMiB, RootGiB: i.Flavor.RootGiB},
		Locked: i.Locked, Generation: i.Generation, OperationID: string(i.OperationID), CreatedAt: stamp(i.CreatedAt),
		UpdatedAt:  stamp(i.UpdatedAt),
		LaunchedAt: stamp(i.LaunchedAt), DeletedAt: stamp(i.DeletedAt), CreateIndex: i.CreateIndex,
		ModifyIndex: i.ModifyIndex}}
	if v.Metadata == nil {
		v.Metadata = map[string]string{}
	}
	v.PowerReason = i.PowerReason
	if f := i.Fault; f != nil {
		v.Fault = &api.Fault{Code: f.Code, Message: f.For(admin), At: stamp(f.At)}
		if admin || f.Code != 500 { // as in Nova, users do not see the details of internal errors
			v.Fault.Details = f.Details
		}
	}
	if admin {
		v.HostID, v.Host = string(i.HostID), i.Host
	}
	return v
}

// withContext adds the addresses, the running operation, the host's status and the explanation of the newest
// placement.
func (v *instanceView) withContext(st state.Reader, i *instances.Instance, admin bool) *instanceView {
	v.HostDown = hostIsDown(st, i)
	v.Addresses, v.FloatingIPs = addressesOf(st, i.ID)
	if i.OperationID != "" {
		if op := instances.GetOperation(st, i.OperationID); op != nil {
			v.Operation = viewOperation(op, admin)
		}
	}
	if admin && i.HostID != "" {
		v.Hardware = viewInstanceHardware(i.Assignment(st))
		if h := instances.GetHost(st, i.HostID); h != nil {
			v.HostStatus = string(h.Status)
		}
	}
	var newest *instances.Evaluation
	for e := range instances.EvaluationsOfInstance(st, i.ID) {
		if e.Result != nil && (newest == nil || e.ModifyIndex > newest.ModifyIndex ||
			e.ModifyIndex == newest.ModifyIndex && e.CreateIndex > newest.CreateIndex) { // equal after a restore
			newest = e
		}
	}
	if newest != nil {
		v.Explanation = viewExplanation(newest.Result, admin)
	}
	return v
}

func hostIsDown(st state.Reader, i *instances.Instance) bool {
	h := instances.GetHost(st, i.HostID)
	return h != nil && !h.Reachable() && !i.Deleted()
}

// hostReachability selects the events that change the result of hostIsDown for all instances of a host.
var hostReachability = event.Want{Table: "hosts", Project: nomadlike.HostReachability}

// instancesOfDownHosts takes time by the number of impaired hosts, not by that of all instances.
func instancesOfDownHosts(st state.Reader) iter.Seq[*instances.Instance] {
	var found []*instances.Instance
	for h := range instances.ImpairedHosts(st) {
		if !h.Reachable() {
			found = slices.AppendSeq(found, instances.InstancesOnHost(st, h.ID))
		}
	}
	return slices.Values(found)
}

func viewExplanation(x *instances.Explanation, admin bool) *api.Explanation {
	if x == nil {
		return nil
	}
	v := &api.Explanation{Hosts: x.Hosts, Refused: []api.Refusal{}}
	for _, f := range x.Refused {
		c := api.Refusal{Filter: f.Filter, Count: f.Count}
		if admin {
			c.Example = f.Example
		}
		v.Refused = append(v.Refused, c)
	}
	return v
}

// instanceEvents selects the events of instances and their operations; "" is any project or instance.
func instanceEvents(project string, id structs.InstanceID) []event.Want {
	wants := []event.Want{{Table: "instances", Project: project, ID: string(id)},
		{Table: "operations", Project: project, ID: string(id)}, hostReachability}
	if id != "" {
		wants = append(wants, event.Want{Table: "evaluations", ID: string(id)})
	}
	return wants
}

// requestedProject returns the project whose records a list request asks for. Administrators can
// name a project or ask for all; other users get their own.
func requestedProject(r *httpapi.Request) (p structs.ProjectID, all bool, err error) {
	q := r.Query()
	if flag(r, "all_projects") || q.Has("project") {
		if err := r.Authorize(ruleAllProjects, r.Caller.Own()); err != nil {
			return "", false, err
		}
		return structs.ProjectID(q.Get("project")), q.Get("project") == "", nil
	}
	return r.Token.ProjectID, false, nil
}

func (s *service) listInstances(r *httpapi.Request) (any, error) {
	if asColumns, err := wantsColumns(r); err != nil {
		return nil, err
	} else if asColumns {
		return s.instanceColumns(r)
	}
	p, err := r.Page()
	if err != nil {
		return nil, err
	}
	project, all, err := requestedProject(r)
	if err != nil {
		return nil, err
	}
	key := projectKey(project, all)
	st, err := view(r, append(instanceEvents(key, ""), addressEvents(key)...)...)
	if err != nil {
		return nil, err
	}
	source := instanceCandidates(r, st, project, all, structs.InstanceID(p.Marker))
	found, err := httpapi.Paginate(instancesMatching(r, source), p, func(i *instances.Instance) string {
		return string(i.ID)
	})
	if err != nil {
		return nil, err
	}
	admin := r.Caller.IsAdmin()
	out := make([]*instanceView, len(found))
	for n, i := range found {
		out[n] = viewInstance(i, admin).withContext(st, i, admin)
	}
	return page(r, "instances", out, p, func(v *instanceView) string { return v.ID }), nil
}

// instanceCandidates iterates over the instances of a list, by project and newest first. It may leave out
// those before the marker, and those of other hosts than ?host. It applies ?host_down.
func instanceCandidates(r *httpapi.Request, st state.Reader, project structs.ProjectID, all bool,
	marker structs.InstanceID) iter.Seq[*instances.Instance] {
	listed := func(i *instances.Instance) bool { return i != nil && !i.Deleted() && (all || i.ProjectID == project) }
	from := instances.GetInstance(st, marker)
	switch host := compute.FindHost(st, r.Query().Get("host")); {
	case flag(r, "host_down"):
		return slices.Values(instances.SortedByProject(state.Where(instancesOfDownHosts(st), listed)))
	case host != nil && r.Query().Get("host") != "" && r.Caller.IsAdmin():
		return slices.Values(instances.SortedByProject(state.Where(instances.InstancesOnHost(st, host.ID), listed)))
	case marker == "" && all:
		return instances.AllInstances(st)
	case marker == "":
		return instances.Instances(st, project)
	case !listed(from):
		return slices.Values([]*instances.Instance{})
	case all:
		return instances.AllInstancesFrom(st, from)
	}
	return instances.InstancesFrom(st, project, from.CreatedAt)
}

// instancesMatching filters by ?host and ?name. For users ?host matches nothing, because they could
// find out the host of an instance with it.
func instancesMatching(r *httpapi.Request, source iter.Seq[*instances.Instance]) iter.Seq[*instances.Instance] {
	q, admin := r.Query(), r.Caller.IsAdmin()
	host, name := q.Get("host"), q.Get("name")
	return func(yield func(*instances.Instance) bool) {
		for i := range source {
			if host != "" && (!admin || i.Host != host && string(i.HostID) != host) || name != "" && i.Name != name {
				continue
			}
			if !yield(i) {
				return
			}
		}
	}
}

func (s *service) showInstance(r *httpapi.Request) (any, error) {
	id := structs.InstanceID(r.Vars["id"])
	wants := instanceEvents("", id)
	if i := instances.GetInstance(r.Core.Stale(), id); i != nil {
		if !r.Can(policy.SeeProject, policy.Target{ProjectID: i.ProjectID}) {
			return nil, instanceNotFound(id)
		}
		wants = append(wants, addressEvents(string(i.ProjectID))...)
	}
	st, err := viewIf(r, func(e event.Event) bool {
		port, isPort := e.Entity.(*networks.Port)
		return !isPort || port.DeviceID == string(id) || port.DeviceID == ""
	}, wants...)
	if err != nil {
		return nil, err
	}
	i := instances.GetInstance(st, id)
	if i == nil || !r.Can(policy.SeeProject, policy.Target{ProjectID: i.ProjectID}) {
		return nil, instanceNotFound(id)
	}
	admin := r.Caller.IsAdmin()
	v := viewInstance(i, admin).withContext(st, i, admin)
	v.RootDevice = compute.RootDevice(i, st)
	v.DeviceProperties = compute.DeviceProperties(i)
	host := instances.GetHost(st, i.HostID)
	v.Simulated = host != nil && host.Driver == "fake"
	v.SSHTunnel = s.opts.Compute != nil && s.opts.Compute.OffersSSH(st, r.Caller, i)
	v.Job = cmp.Or(jobs.SlotOf(st, i.ID), &jobs.Slot{}).Job
	return v, nil
}

func instanceNotFound(id structs.InstanceID) error {
	return httpapi.NotFound("Instance %s could not be found.", id)
}
