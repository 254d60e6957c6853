package api

import (
	"cmp"
	"net/http"
	"slices"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/operation"
	"github.com/kilonova-cloud/kilonova/server/compute/api/request"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/body"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

const actionPolicy = "os_compute_api:os-instance-actions:"

func (s *service) instanceActionRoutes() []httpapi.Route {
	reader := func(verb string) *policy.Rule { return httpapi.ReaderOrAdmin(actionPolicy + verb) }
	return []httpapi.Route{
		{Method: http.MethodGet, Path: "/servers/{server_id}/os-instance-actions", Rule: reader("list"),
			Query: actionListQuery, Handler: s.listActions},
		{Method: http.MethodGet, Path: "/servers/{server_id}/os-instance-actions/{id}", Rule: reader("show"),
			Query: request.NoQuery, Handler: s.showAction},
	}
}

// instanceOfActions returns the instance whose actions are requested. It may be deleted from 2.21
// on.
func (s *service) instanceOfActions(r *httpapi.Request) (state.Reader, *instances.Instance, error) {
	if r.Version < 21 {
		return s.instance(r)
	}
	return s.InstanceOrDeleted(r.Context(), r.Caller, r.Route.Rule, instanceID(r))
}

// actionName returns Nova's name of an operation. Soft and hard reboots have the same name. Only a
// live migration is not named like the request that starts it.
func actionName(k instances.OperationKind) string {
	if t := operation.Of(k); t != nil && k != instances.OpLiveMigrate {
		return t.Action
	}
	return string(k)
}

func actionView(r *httpapi.Request, op *instances.Operation) map[string]any {
	v := map[string]any{"action": actionName(op.Kind), "instance_uuid": op.InstanceID, "request_id": op.RequestID,
		"user_id":    op.UserID,
		"project_id": op.ProjectID, "start_time": body.Micros(op.CreatedAt), "message": nil}
	if op.Args.Reason != "" {
		v["user_id"], v["message"] = nil, op.Args.Reason
	}
	if op.Status == instances.OpFailed {
		v["message"] = "Error"
	}
	if r.Version >= 58 {
		v["updated_at"] = body.Micros(op.UpdatedAt)
	}
	return v
}

func (s *service) listActions(r *httpapi.Request) (any, error) {
	rd, ins, err := s.instanceOfActions(r)
	if err != nil {
		return nil, err
	}
	ops := slices.Collect(instances.OperationsOfInstance(rd, ins.ID)) // newest first
	var p httpapi.Page
	if r.Version >= 58 {
		if p, err = r.Page(); err != nil {
			return nil, err
		}
		if ops, err = actionsBetween(r, ops, p); err != nil {
			return nil, err
		}
	}
	list := make([]map[string]any, len(ops))
	for i, op := range ops {
		list[i] = actionView(r, op)
	}
	answer := map[string]any{"instanceActions": list}
	if n := len(ops); n > 0 && r.Version >= 58 {
		if next := r.NextLinks(p, n, ops[n-1].RequestID); next != nil {
			answer["links"] = next
		}
	}
	return answer, nil
}

// actionsBetween returns the operations that the marker, changes-since, changes-before and the
// limit select.
func actionsBetween(r *httpapi.Request, ops []*instances.Operation, p httpapi.Page) ([]*instances.Operation, error) {
	opts := map[string]string{}
	for _, k := range []string{"changes-since", "changes-before"} {
		if v := r.Query()[k]; len(v) > 0 {
			opts[k] = body.Last(v)
		}
	}
	since, err := changeTime(opts, "changes-since")
	if err != nil {
		return nil, err
	}
	before, err := changeTime(opts, "changes-before")
	if err != nil {
		return nil, err
	}
	if since != 0 && before != 0 && before < since {
		return nil, httpapi.BadRequest("The value of changes-since must be less than or equal to changes-before.")
	}
	if p.Marker != "" {
		i := slices.IndexFunc(ops, func(op *instances.Operation) bool { return op.RequestID == p.Marker })
		if i < 0 {
			return nil, httpapi.BadRequest("Marker %s could not be found.", p.Marker)
		}
		ops = ops[i+1:]
	}
	var found []*instances.Operation
	for _, op := range ops {
		at := op.UpdatedAt
		if (since == 0 || at >= since) && (before == 0 || at-at%structs.Time(time.Second) <= before) {
			found = append(found, op)
		}
	}
	return found[:min(p.Limit, len(found))], nil
}

func (s *service) showAction(r *httpapi.Request) (any, error) {
	rd, ins, err := s.instanceOfActions(r)
	if err != nil {
		return nil, err
	}
	for op := range instances.OperationsOfInstance(rd, ins.ID) {
		if op.RequestID != r.Vars["id"] {
			continue
		}
		v := actionView(r, op)
		if r.Version >= 51 || r.Can(ruleActionEvents, r.Caller.Own()) {
			v["events"] = eventViews(r, rd, ins, op)
		}
		return map[string]any{"instanceAction": v}, nil
	}
	return nil, httpapi.NotFound("Action %s not found", r.Vars["id"])
}

// actionEvent is one host's part in an action, or a failed placement.
type actionEvent struct {
	name     string
	host     string
	started  structs.Time
	finished structs.Time // 0 while it runs
	failure  string       // "" for success
}

// eventName returns Nova's name of the event for a host's part in an operation.
func eventName(k instances.OperationKind) string {
	if t := operation.Of(k); t != nil {
		return t.Event
	}
	return "compute_" + string(k)
}

// placementEvent is the event of a placement that found no host. As in Nova, a successful placement
// has no event.
const placementEvent = "conductor_schedule_and_build_instances"

// eventsOf returns the events of an operation, newest first. Consecutive steps on the same host are
// one event, which has the outcome of the last attempt.
func eventsOf(rd state.Reader, op *instances.Operation) []actionEvent {
	var events []actionEvent
	hostName := func(id structs.HostID) string {
		if h := instances.GetHost(rd, id); h != nil {
			return h.Name
		}
		return ""
	}
	var at structs.HostID // host of the last event; "" after a placement
	for i := range op.History {
		rec := &op.History[i]
		if rec.Step == instances.StepPlace {
			if rec.Error != "" {
				events = append(events, actionEvent{placementEvent, "", rec.StartedAt, rec.FinishedAt, rec.Error})
			}
			at = ""
			continue
		}
		if rec.Undo {
			continue
		}
		if at != rec.HostID || len(events) == 0 {
			events = append(events, actionEvent{name: eventName(op.Kind), host: hostName(rec.HostID),
				started: rec.StartedAt})
			at = rec.HostID
		}
		e := &events[len(events)-1]
		e.finished, e.failure = rec.FinishedAt, rec.Error
	}
	if step, ok := operation.Lookup(op); ok && step.On == operation.OnHost && op.Status == instances.OpRunning {
		if at == op.HostID && len(events) > 0 {
			events[len(events)-1].finished, events[len(events)-1].failure = 0, ""
		} else {
			events = append(events, actionEvent{name: eventName(op.Kind), host: hostName(op.HostID),
				started: op.StartedAt})
		}
	}
	if op.Status == instances.OpCancelled && op.HostID != "" {
		if len(events) == 0 || at != op.HostID {
			events = append(events, actionEvent{name: eventName(op.Kind), host: hostName(op.HostID),
				started: op.StartedAt})
		}
		events[len(events)-1].finished, events[len(events)-1].failure = op.FinishedAt, op.Error
	}
	slices.Reverse(events)
	return events
}

// vifEventsOf returns the events of interfaces, newest first. They are named like the external events
// that Nova waits for, with the port as the tag.
func vifEventsOf(rd state.Reader, op *instances.Operation) []actionEvent {
	var events []actionEvent
	for _, v := range slices.Backward(op.VIFEvents) {
		e := actionEvent{name: "network-vif-plugged-", started: v.At, finished: v.At, failure: v.Error}
		if v.Change == instances.VIFUnplugged {
			e.name = "network-vif-unplugged-"
		}
		e.name += string(v.PortID)
		if h := instances.GetHost(rd, v.HostID); h != nil {
			e.host = h.Name
		}
		events = append(events, e)
	}
	return events
}

// eventViews returns events as the microversion shows them. Only administrators see error messages
// and the names of hosts. From 2.62 on, all users see a hash of the host's name.
func eventViews(r *httpapi.Request, rd state.Reader, ins *instances.Instance,
	op *instances.Operation) []map[string]any {
	list, details := []map[string]any{}, r.Can(ruleEventDetails, r.Caller.Own())
	for _, e := range append(eventsOf(rd, op), vifEventsOf(rd, op)...) {
		v := map[string]any{"event": e.name, "start_time": body.Micros(e.started),
			"finish_time": body.Micros(e.finished), "result": nil}
		if !e.finished.IsZero() {
			v["result"] = "Success"
			if e.failure != "" {
				v["result"] = "Error"
			}
		}
		var why any
		if e.failure != "" {
			why = e.failure
		}
		if r.Can(ruleActionEvents, r.Caller.Own()) {
			v["traceback"] = why
		}
		if r.Version >= 62 {
			v["hostId"] = hostIDOf(cmp.Or(op.ProjectID, ins.ProjectID), e.host)
			if r.Can(ruleActionEvents, r.Caller.Own()) {
				v["host"] = e.host
			}
		}
		if r.Version >= 84 && details {
			v["details"] = why
		}
		list = append(list, v)
	}
	return list
}
