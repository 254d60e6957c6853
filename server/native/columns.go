package native

import (
	"math"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
)

const (
	// maxRows is the default and the highest ?limit with ?view=columns.
	maxRows = 100_000
	// maxUnindexed is the number of instances up to which a search reads them all, and needs no index.
	maxUnindexed = 500
)

// wantsColumns reports whether a list is requested with ?view=columns. It refuses the parameters that only
// the other view has.
func wantsColumns(r *httpapi.Request) (bool, error) {
	q := r.Query()
	foreign, problem := []string{"state", "text", "flavor"}, "needs"
	if q.Has("view") {
		foreign, problem = []string{"marker", "name", "host_down"}, "conflicts with"
	}
	if n := slices.IndexFunc(foreign, q.Has); n >= 0 {
		return false, httpapi.BadRequest("the parameter %s %s view=columns", foreign[n], problem)
	}
	return q.Has("view"), nil
}

// rowLimit returns ?limit, which the schema has checked.
func rowLimit(r *httpapi.Request) int {
	if n, err := strconv.Atoi(r.Query().Get("limit")); err == nil {
		return min(n, maxRows)
	}
	return maxRows
}

// columns returns the response that has an array for each field of the rows.
func columns[Row any](total int, rows []Row) httpapi.Reply {
	all, byName := reflect.ValueOf(rows), map[string]any{}
	for field := range reflect.TypeFor[Row]().Fields() {
		column := reflect.MakeSlice(reflect.SliceOf(field.Type), len(rows), len(rows))
		for n := range rows {
			column.Index(n).Set(all.Index(n).Field(field.Index[0]))
		}
		byName[field.Tag.Get("json")] = column.Interface()
	}
	return httpapi.Reply{Body: map[string]any{"total": total, "columns": byName}, Gzip: true}
}

// requestedState returns ?state, which is "" or one of the known states.
func requestedState[State ~string](r *httpapi.Request, known []State) (State, error) {
	asked := State(r.Query().Get("state"))
	if asked != "" && !slices.Contains(known, asked) {
		return "", httpapi.BadRequest("invalid state %q (want one of %q)", asked, known)
	}
	return asked, nil
}

func (s *service) instanceColumns(r *httpapi.Request) (any, error) {
	project, all, err := requestedProject(r)
	if err != nil {
		return nil, err
	}
	q, limit := r.Query(), rowLimit(r)
	f := instanceFilter{project: project, all: all, admin: r.Caller.IsAdmin(), host: q.Get("host"),
		flavor: q.Get("flavor"), text: strings.ToLower(q.Get("text"))}
	if f.state, err = requestedState(r, instances.LiveStates); err != nil {
		return nil, err
	}
	st, err := view(r, instanceRowEvents(projectKey(project, all))...)
	if err != nil {
		return nil, err
	}
	var rows []api.InstanceRow
	total := s.findInstances(st, &f, limit, func(i *instances.Instance) {
		rows = append(rows, instanceRow(st, i, f.admin))
	})
	return columns(total, rows), nil
}

// findInstances calls found with the newest instances that match, at most limit. It returns the number of
// all matches.
func (s *service) findInstances(st state.Reader, f *instanceFilter, limit int,
	found func(*instances.Instance)) (total int) {
	source, size := instances.Instances(st, f.project), 0
	if !f.all {
		size = instances.CountLiveInstances(st, f.project)
	}
	switch {
	case f.state == "" && f.host == "" && f.flavor == "" && f.text == "":
		if f.all {
			source, size = instances.NewestInstances(st, math.MaxInt64), countAll(instances.CountByState(st))
		}
		for i := range source {
			if limit--; limit < 0 {
				break
			}
			found(i)
		}
		return size
	case !f.all && size <= maxUnindexed:
		for i := range source {
			if f.matches(newSearchEntry(st, i)) {
				if total++; total <= limit {
					found(i)
				}
			}
		}
		return total
	}
	ids, total := s.search.find(st, f, limit)
	for _, id := range ids {
		found(instances.GetInstance(st, id))
	}
	return total
}

func countAll(byState map[instances.VMState]int) (total int) {
	for _, n := range byState {
		total += n
	}
	return total
}

func hostColumns(r *httpapi.Request) (any, error) {
	status, err := requestedState(r, []instances.HostStatus{instances.HostUp, instances.HostSuspect,
		instances.HostDown})
	if err != nil {
		return nil, err
	}
	st, err := view(r, hostRowEvents()...)
	if err != nil {
		return nil, err
	}
	var rows []api.HostRow
	text, limit, total := strings.ToLower(r.Query().Get("text")), rowLimit(r), 0
	for h := range instances.Hosts(st) {
		named := strings.Contains(strings.ToLower(h.Name), text) || strings.HasPrefix(string(h.ID), text)
		if named && (status == "" || h.Status == status) {
			if total++; total <= limit {
				rows = append(rows, hostRow(st, h))
			}
		}
	}
	return columns(total, rows), nil
}
