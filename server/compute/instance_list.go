package compute

import (
	"context"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/internal/paging"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// InstanceQuery selects a page of a list of instances.
type InstanceQuery struct {
	// Filters has the other parameters of Nova's GET /servers, such as name, tags or all_tenants. As in
	// Nova, unknown ones and those that the caller may not use are ignored.
	Filters map[string]string
	// Statuses are alternatives, such as ACTIVE. If none of them exists, the query is KindInvalid, or
	// with AllowUnknownStatus matches nothing.
	Statuses           []string
	AllowUnknownStatus bool
	// ChangesSince and ChangesBefore bound the time of the last change; 0 is no bound.
	ChangesSince, ChangesBefore structs.Time

	// SortKeys are Nova's; unknown ones are ignored. SortDirs has asc or desc for each. The default is
	// newest first.
	SortKeys, SortDirs []string
	Marker             structs.InstanceID // last instance of the previous page; "" is the first page
	Limit              int                // instances per page
	Detail             bool               // the caller shows more than ids and names, which has its own rules
}

// Instances returns a page of the instances that the caller may list, and the state that they are from.
func (s *Service) Instances(ctx context.Context, caller policy.Caller,
	q InstanceQuery) (state.Reader, []*instances.Instance, error) {
	rd, f, order, err := s.prepareList(ctx, caller, &q)
	if err != nil {
		return nil, nil, err
	}
	var marker *instances.Instance
	if q.Marker != "" && q.Limit != 0 { // like Nova, ignore the marker of an empty page
		if marker, err = f.marker(caller, rd, q.Marker); err != nil {
			return nil, nil, err
		}
	}
	found := f.page(ctx, rd, order, marker, q.Limit)
	return rd, found, state.Interrupted(ctx)
}

// prepareList authorizes a query, and returns its filter and order.
func (s *Service) prepareList(ctx context.Context, caller policy.Caller,
	q *InstanceQuery) (state.Reader, *instanceFilter, *instanceOrder, error) {
	rule := RuleList
	if q.Detail {
		rule = RuleListDetail
	}
	if err := caller.Authorize(rule, caller.Own()); err != nil {
		return nil, nil, nil, err
	}
	rd, err := s.core.Read(ctx)
	if err != nil {
		return nil, nil, nil, err
	}
	f, err := newInstanceFilter(caller, rd, q)
	if err != nil {
		return nil, nil, nil, err
	}
	order, err := newInstanceOrder(caller, rd, q)
	return rd, f, order, err
}

// page returns the first limit instances after marker, which may be nil, in the given order.
func (f *instanceFilter) page(ctx context.Context, rd state.Reader, order *instanceOrder,
	marker *instances.Instance, limit int) []*instances.Instance {
	from := structs.MaxTime
	if order.natural && marker != nil {
		from = marker.CreatedAt
	}
	var found []*instances.Instance
	for _, c := range f.candidates(rd, order.natural, from) {
		q := paging.Query[*instances.Instance]{Match: f.match, Compare: order.compare, Marker: marker, Limit: limit}
		if order.natural && c.sorted {
			q.Tied = func(a, b *instances.Instance) bool { return a.CreatedAt == b.CreatedAt }
		}
		found = append(found, q.Page(state.Until(ctx, c.all))...)
	}
	return paging.Query[*instances.Instance]{Compare: order.compare, Limit: limit}.Page(slices.Values(found))
}

// marker returns the instance after which a page begins. The order of a list would reveal the name
// and other fields of an instance that the caller may not see.
func (f *instanceFilter) marker(caller policy.Caller, rd state.Reader,
	id structs.InstanceID) (*instances.Instance, error) {
	i := instances.GetInstance(rd, id)
	if i == nil || !f.mayMark(caller, i) {
		return nil, invalid("marker [%s] not found", id)
	}
	return i, nil
}

func (f *instanceFilter) mayMark(caller policy.Caller, i *instances.Instance) bool {
	return i.ProjectID == caller.ProjectID || f.allProjects ||
		caller.Can(policy.SeeProject, policy.Target{ProjectID: i.ProjectID})
}
