package native

import (
	"cmp"
	"iter"
	"slices"
	"time"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/event"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/operation"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

type stepView struct {
	api.StepRecord
	HostID string `json:"host_id,omitempty"`
}

type vifEventView struct {
	api.VIFEvent
	HostID string `json:"host_id,omitempty"`
}

type operationView struct {
	api.Operation
	HostID    string         `json:"host_id,omitempty"`
	ErrorKind string         `json:"error_kind,omitempty"`
	History   []stepView     `json:"history"`
	VIFEvents []vifEventView `json:"vif_events"`
}

// hiddenError replaces internal errors in responses to users.
const hiddenError = "internal error (an administrator can see the details)"

// hiddenStepError replaces the error of a step that is not the operation's. Its kind is not recorded.
const hiddenStepError = "failed (an administrator can see the details)"

// viewOperation converts an operation. Only administrators see hosts and internal errors.
func viewOperation(o *instances.Operation, admin bool) *operationView {
	v := &operationView{History: []stepView{}, VIFEvents: viewVIFEvents(o.VIFEvents, admin), Operation: api.Operation{
		ID: string(o.ID), InstanceID: string(o.InstanceID), ProjectID: string(o.ProjectID), UserID: string(o.UserID),
		RequestID: o.RequestID, Kind: string(o.Kind), Status: string(o.Status), Step: string(o.Step),
		Attempt: o.Attempt, Error: o.Error, StartedAt: stamp(o.StartedAt), Deadline: stamp(o.Deadline),
		CreatedAt: stamp(o.CreatedAt), UpdatedAt: stamp(o.UpdatedAt), FinishedAt: stamp(o.FinishedAt),
		CreateIndex: o.CreateIndex, ModifyIndex: o.ModifyIndex}}
	if o.Error != "" {
		v.ErrorKind = o.ErrorKind.String()
		if !admin && o.ErrorKind == structs.KindInternal {
			v.Error = hiddenError
		}
		if !admin && o.ErrorKind == structs.KindNoCapacity { // the scheduler's examples name hosts
			v.Error = "No valid host was found."
		}
		if !admin && o.Kind.OpensDisks() {
			v.Error = commands.TransferCause(o)
		}
	}
	if admin {
		v.HostID = string(o.HostID)
	}
	for _, s := range o.History {
		step := stepView{StepRecord: api.StepRecord{Step: string(s.Step), Attempt: s.Attempt, Undo: s.Undo,
			StartedAt: stamp(s.StartedAt), FinishedAt: stamp(s.FinishedAt), Error: s.Error}}
		switch {
		case admin:
			step.HostID = string(s.HostID)
		case s.Error == o.Error:
			step.Error = v.Error
		case s.Error != "":
			step.Error = hiddenStepError
		}
		v.History = append(v.History, step)
	}
	return v
}

func viewVIFEvents(events []instances.VIFEvent, admin bool) []vifEventView {
	views := make([]vifEventView, len(events))
	for i, e := range events {
		views[i].VIFEvent = api.VIFEvent{PortID: string(e.PortID), Event: string(e.Change), At: stamp(e.At),
			Error: e.Error}
		if admin {
			views[i].HostID = string(e.HostID)
		} else if e.Error != "" && e.ErrorKind == structs.KindInternal {
			views[i].Error = hiddenError
		}
	}
	return views
}

func listOperations(r *httpapi.Request) (any, error) {
	p, err := r.Page()
	if err != nil {
		return nil, err
	}
	_, all, err := requestedProject(r)
	if err != nil {
		return nil, err
	}
	if err := checkKind(instances.OperationKind(r.Query().Get("kind"))); err != nil {
		return nil, err
	}
	instance := structs.InstanceID(r.Query().Get("instance"))
	all = all || instance != "" && r.Caller.IsAdmin()
	st, err := view(r, event.Want{Table: "operations", Project: projectKey(r.Token.ProjectID, all),
		ID: string(instance)})
	if err != nil {
		return nil, err
	}
	source := operationCandidates(r, st, all, structs.OperationID(p.Marker))
	found, err := httpapi.Paginate(operationsMatching(r, st, source, all), p, func(o *instances.Operation) string {
		return string(o.ID)
	})
	if err != nil {
		return nil, err
	}
	out := make([]*operationView, len(found))
	for i, o := range found {
		out[i] = viewOperation(o, r.Caller.IsAdmin())
	}
	return page(r, "operations", out, p, func(v *operationView) string { return v.ID }), nil
}

// smallProject is the number of operations up to which those of a project are read and sorted. A project
// with more fills a page soon from the operations of all projects.
const smallProject = 10000

// operationCandidates iterates over operations, newest first. It may leave out those before the marker,
// and those that the request does not ask for.
func operationCandidates(r *httpapi.Request, st state.Reader, all bool,
	marker structs.OperationID) iter.Seq[*instances.Operation] {
	from := structs.MaxTime
	if o := instances.GetOperation(st, marker); o != nil {
		from = o.CreatedAt
	} else if marker != "" {
		return slices.Values([]*instances.Operation{})
	}
	var found []*instances.Operation
	switch instance := structs.InstanceID(r.Query().Get("instance")); {
	case instance != "":
		return instances.OperationsOfInstance(st, instance)
	case flag(r, "active"):
		found = slices.Collect(instances.ActiveOperations(st))
	case flag(r, "failed"):
		return instances.FailedOperations(st, from)
	case !all && instances.CountProjectOperations(st, r.Token.ProjectID) <= smallProject:
		found = instances.ProjectOperations(st, r.Token.ProjectID)
	default:
		return instances.NewestOperations(st, from)
	}
	slices.SortFunc(found, func(a, b *instances.Operation) int {
		return cmp.Or(cmp.Compare(b.CreatedAt, a.CreatedAt), cmp.Compare(a.ID, b.ID))
	})
	return slices.Values(found)
}

// operationsMatching iterates over the operations of source that the request asks for.
func operationsMatching(r *httpapi.Request, st state.Reader, source iter.Seq[*instances.Operation],
	all bool) iter.Seq[*instances.Operation] {
	active, failed := flag(r, "active"), flag(r, "failed")
	kind, host := instances.OperationKind(r.Query().Get("kind")), structs.HostID(r.Query().Get("host"))
	if h := compute.FindHost(st, string(host)); h != nil && host != "" {
		host = h.ID
	}
	admin := r.Caller.IsAdmin()
	return state.Where(source, func(o *instances.Operation) bool {
		switch {
		case !all && o.ProjectID != r.Token.ProjectID:
		case active && o.Status.Final(), failed && o.Status != instances.OpFailed:
		case kind != "" && o.Kind != kind:
		case host != "" && (!admin || !involves(o, host)): // users must not find out their hosts
		default:
			return true
		}
		return false
	})
}

// involves reports whether the host has or had a part in the operation.
func involves(o *instances.Operation, host structs.HostID) bool {
	return o.HostID == host || o.SourceID == host || o.DestID == host || slices.Contains(o.AvoidHosts, host)
}

// checkKind refuses a misspelt kind, which would look like an absence of such operations.
func checkKind(kind instances.OperationKind) error {
	kinds := append(operation.Kinds(), instances.OpLock, instances.OpUnlock, instances.OpResetState,
		instances.OpLiveAbort, instances.OpLiveForce)
	if kind == "" || slices.Contains(kinds, kind) {
		return nil
	}
	return httpapi.BadRequest("invalid kind %q (want one of %s)", kind, kinds)
}

func cancelOperation(r *httpapi.Request) (any, error) {
	st, err := r.Core.Read(r.Context())
	if err != nil {
		return nil, err
	}
	o := instances.GetOperation(st, structs.OperationID(r.Vars["id"]))
	if o == nil || !r.Can(policy.SeeProject, policy.Target{ProjectID: o.ProjectID}) {
		return nil, httpapi.NotFound("Operation %s could not be found.", r.Vars["id"])
	}
	_, err = commands.OperationCancel.Propose(r.Context(), r.Core, &instances.OperationCancelRequest{
		ID: o.ID, Now: structs.TimeOf(time.Now())})
	return nil, err
}

func showOperation(r *httpapi.Request) (any, error) {
	id := structs.OperationID(r.Vars["id"])
	notFound := httpapi.NotFound("Operation %s could not be found.", id)
	want := event.Want{Table: "operations", Project: projectKey(r.Token.ProjectID, r.Caller.IsAdmin())}
	if o := instances.GetOperation(r.Core.Stale(), id); o != nil {
		if !r.Can(policy.SeeProject, policy.Target{ProjectID: o.ProjectID}) {
			return nil, notFound
		}
		want.Project, want.ID = "", string(o.InstanceID)
	}
	st, err := viewIf(r, func(e event.Event) bool { return e.Entity.(*instances.Operation).ID == id }, want)
	if err != nil {
		return nil, err
	}
	o := instances.GetOperation(st, id)
	if o == nil || !r.Can(policy.SeeProject, policy.Target{ProjectID: o.ProjectID}) {
		return nil, notFound
	}
	return viewOperation(o, r.Caller.IsAdmin()), nil
}
