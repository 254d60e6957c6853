package compute

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"strings"
	"sync"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/regions"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/internal/paging"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// View says how the API shows the instances of a list.
type View struct {
	Version int  `json:"version"`
	Detail  bool `json:"detail"`
	// Self and Bookmark begin the links, with and without the version.
	Self     string `json:"self"`
	Bookmark string `json:"bookmark"`
	// Reduced includes the instances of regions that are down.
	Reduced bool `json:"-"`
}

// Renderer returns the API's JSON of instances. It may stop early, after the first, to limit the size of a page.
type Renderer func(caller policy.Caller, rd state.Reader, v View, all []*instances.Instance) [][]byte

// Foreign is an instance of another region in a list.
type Foreign struct {
	// Instance has the fields by which lists are sorted, and Columns the values that need its region's state.
	Instance *instances.Instance `codec:"i"`
	Columns  map[string]string   `codec:"c"`
	JSON     []byte              `codec:"j"` // nil if Instance is a reduced record
}

// ForeignQuery asks a region for a page of some of its instances.
type ForeignQuery struct {
	Request []byte `codec:"req"` // a listRequest
	IDs     string `codec:"ids"` // with spaces: RPC limits the length of lists
	// After is the marker, of any region. With Locate, the answer is the instance in IDs, whatever the filters are.
	After  *Foreign `codec:"after"`
	Locate bool     `codec:"locate"`
}

// ForeignPage is the answer to a ForeignQuery.
type ForeignPage struct {
	Items   [][]byte `codec:"items"`   // each an encoded Foreign: RPC limits the number of values
	Cut     bool     `codec:"cut"`     // the page was too large to reach its limit
	Unknown string   `codec:"unknown"` // those of IDs without a record, with spaces
}

// listRequest is ForeignQuery.Request in JSON.
type listRequest struct {
	User   credentials   `json:"user"`
	Query  InstanceQuery `json:"query"`
	Flavor string        `json:"flavor"` // name of the one in the filter flavor
	View   View          `json:"view"`   // with paths below the region's URL
}

// stateColumns are the sort keys whose values are not in the record of an instance.
var stateColumns = []string{"node", "root_device_name"}

func foreignOf(rd state.Reader, i *instances.Instance) *Foreign {
	f := &Foreign{Columns: map[string]string{}, Instance: &instances.Instance{ID: i.ID, Num: i.Num,
		ProjectID: i.ProjectID, UserID: i.UserID, Name: i.Name, Hostname: i.Hostname, Description: i.Description,
		LaunchIndex: i.LaunchIndex, VM: i.VM, Task: i.Task, Power: i.Power, Progress: i.Progress, ImageID: i.ImageID,
		Flavor: instances.Flavor{ID: i.Flavor.ID}, KeyName: i.KeyName, ConfigDrive: i.HasConfigDrive(), Host: i.Host,
		ImageProps: map[string]string{"kernel_id": i.ImageProps["kernel_id"], "ramdisk_id": i.ImageProps["ramdisk_id"]},
		AccessIPv4: i.AccessIPv4, AccessIPv6: i.AccessIPv6, DiskConfig: i.DiskConfig, Zone: ZoneOf(i), Locked: i.Locked,
		LockedBy: i.LockedBy, CreatedAt: i.CreatedAt, UpdatedAt: i.UpdatedAt, LaunchedAt: i.LaunchedAt,
		TerminatedAt: i.TerminatedAt}}
	for _, key := range stateColumns {
		f.Columns[key], _ = regexColumns[key](i, rd)
	}
	return f
}

// Page is a page of instances, some of which may be in other regions.
type Page struct {
	State     state.Reader
	Instances []*instances.Instance
	Foreign   map[structs.InstanceID]*Foreign // those of other regions
	Cut       bool                            // more instances follow, although the page is below its limit
}

// listing is the work on one page.
type listing struct {
	Page
	filter *instanceFilter
	order  *instanceOrder // the same in all regions
}

func (s *Service) newListing(ctx context.Context, caller policy.Caller, q *InstanceQuery) (l *listing, err error) {
	l = &listing{Page: Page{Foreign: map[structs.InstanceID]*Foreign{}}}
	if l.State, l.filter, l.order, err = s.prepareList(ctx, caller, q); err != nil {
		return nil, err
	}
	keys, _, _ := sortParams(caller, q) // they were accepted
	for n, key := range keys {
		if slices.Contains(stateColumns, key) {
			l.order.steps[n].compare = by(func(i *instances.Instance) string {
				if f := l.Foreign[i.ID]; f != nil {
					return f.Columns[key]
				}
				v, _ := regexColumns[key](i, l.State)
				return v
			})
		}
	}
	l.order.steps = append(l.order.steps, // each region numbers its instances from 1
		orderStep{compare: by(func(i *instances.Instance) structs.InstanceID { return i.ID })})
	return l, nil
}

// List implements Peer.
func (p LocalPeer) List(ctx context.Context, asked *ForeignQuery) (*ForeignPage, error) {
	var req listRequest
	if json.Unmarshal(asked.Request, &req) != nil || asked.After != nil && asked.After.Instance == nil {
		return nil, invalid("invalid request for a list")
	}
	caller, err := p.caller(ctx, req.User)
	if err != nil {
		return nil, err
	}
	if _, filtered := req.Query.Filters["flavor"]; filtered {
		req.Query.Filters["flavor"] = ""
		if f := instances.FlavorByName(p.Service.core.Stale(), req.Flavor); f != nil {
			req.Query.Filters["flavor"] = string(f.ID)
		}
	}
	l, err := p.Service.newListing(ctx, caller, &req.Query)
	if err != nil {
		return nil, err
	}
	q := paging.Query[*instances.Instance]{Match: l.filter.selects, Compare: l.order.compare, Limit: req.Query.Limit}
	if asked.After != nil {
		q.Marker, l.Foreign[asked.After.Instance.ID] = asked.After.Instance, asked.After
	}
	if asked.Locate {
		q.Match = func(i *instances.Instance) bool { return l.filter.mayMark(caller, i) }
	}
	var known []*instances.Instance
	var unknown []string
	for id := range strings.FieldsSeq(asked.IDs) {
		if i := instances.GetInstance(l.State, structs.InstanceID(id)); i != nil {
			known = append(known, i)
		} else {
			unknown = append(unknown, id)
		}
	}
	found := q.Page(slices.Values(known))
	if own := regions.Get(l.State, regions.Own(l.State)); own != nil {
		req.View.Self, req.View.Bookmark = own.URL+req.View.Self, own.URL+req.View.Bookmark
	}
	texts := p.Render(caller, l.State, req.View, found)
	page := &ForeignPage{Items: make([][]byte, len(texts)), Cut: len(texts) < len(found),
		Unknown: strings.Join(unknown, " ")}
	for n, text := range texts {
		f := foreignOf(l.State, found[n])
		f.JSON = text
		if page.Items[n], err = structs.Encode(f); err != nil {
			return nil, err
		}
	}
	return page, nil
}

// selects is match for an instance that is not known to be among the candidates.
func (f *instanceFilter) selects(i *instances.Instance) bool {
	return !f.empty && (i.Deleted() && f.deleted || !i.Deleted() && f.live) &&
		(f.project == "" || i.ProjectID == f.project) && f.match(i)
}

// MergedInstances is Instances with those of other regions to which this one has pointers.
func (s *Service) MergedInstances(ctx context.Context, caller policy.Caller, q InstanceQuery, v View) (*Page, error) {
	if regions.GetFederation(s.core.Stale()) == nil || q.Limit == 0 {
		rd, found, err := s.Instances(ctx, caller, q)
		return &Page{State: rd, Instances: found}, err
	}
	l, err := s.newListing(ctx, caller, &q)
	if err != nil {
		return nil, err
	}
	v.Reduced = v.Reduced && !l.filter.deleted && allowsReduced(caller, &q)
	m := &merger{listing: l, s: s, request: listRequest{User: credentialsOf(caller), Query: q, View: v}}
	if f := instances.GetFlavor(l.State, structs.FlavorID(q.Filters["flavor"])); f != nil {
		m.request.Flavor = f.Name
	}
	if q.Marker != "" {
		if err := m.findMarker(ctx, caller, q.Marker); err != nil {
			return nil, err
		}
	}
	l.Instances = l.filter.page(ctx, l.State, l.order, m.marker, q.Limit)
	m.merge(ctx)
	return &l.Page, state.Interrupted(ctx)
}

// merger adds the instances of other regions to a page.
type merger struct {
	*listing
	s       *Service
	request listRequest
	marker  *instances.Instance // nil for the first page
	down    string              // the region of the marker, if it has not answered
}

func (m *merger) findMarker(ctx context.Context, caller policy.Caller, id structs.InstanceID) (err error) {
	p := regions.GetPointer(m.State, id)
	if p == nil || !m.filter.mayMark(caller, reduced(p)) {
		m.marker, err = m.filter.marker(caller, m.State, id)
		return err
	}
	found, _, err := m.ask(ctx, p.Region, &ForeignQuery{IDs: string(id), Locate: true})
	switch {
	case len(found) > 0:
	case m.order.natural: // the pointer has all that this order needs
		if found = []*Foreign{{Instance: reduced(p)}}; err != nil {
			m.down = p.Region
		}
	case err != nil:
		return structs.Errorf(structs.KindUnavailable, "region %s, which has the marker, does not answer", p.Region)
	default:
		return invalid("marker [%s] not found", id)
	}
	m.marker, m.Foreign[id] = found[0].Instance, found[0]
	return nil
}

// ask returns the page of one region.
func (m *merger) ask(ctx context.Context, region string, q *ForeignQuery) (found []*Foreign, _ *ForeignPage,
	err error) {
	if region == m.down {
		return nil, nil, structs.Errorf(structs.KindUnavailable, "region %s does not answer", region)
	}
	if q.Request, err = json.Marshal(m.request); err != nil {
		return nil, nil, err
	}
	peer, err := m.s.Regions.Peer(ctx, region)
	if err != nil {
		return nil, nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	page, err := peer.List(ctx, q)
	if err != nil {
		return nil, nil, err
	}
	for _, item := range page.Items {
		f := new(Foreign)
		if structs.Decode(item, f) != nil || f.Instance == nil || !json.Valid(f.JSON) {
			return nil, nil, structs.Errorf(structs.KindInternal, "region %s has sent an invalid list", region)
		}
		found = append(found, f)
	}
	return found, page, nil
}

// part returns the instances of one region, with reduced records for those that it cannot show. last is the end of
// a page that was cut.
func (m *merger) part(ctx context.Context, region string,
	pointers []*regions.Pointer) (found []*Foreign, last *Foreign) {
	var ids strings.Builder
	for _, p := range pointers {
		ids.WriteString(string(p.ID) + " ")
	}
	q := &ForeignQuery{IDs: ids.String()}
	if m.marker != nil {
		if q.After = m.Foreign[m.marker.ID]; q.After == nil {
			q.After = foreignOf(m.State, m.marker)
		}
	}
	found, page, err := m.ask(ctx, region, q)
	if len(found) > 0 && page.Cut {
		last = found[len(found)-1]
	}
	if !m.request.View.Reduced {
		return found, last
	}
	for _, p := range pointers {
		// Without an answer to its order, a region that is up may lack the instance.
		if err == nil && (p.Order == "" || !strings.Contains(page.Unknown, string(p.ID))) {
			continue
		}
		if i := reduced(p); m.filter.selects(i) {
			found = append(found, &Foreign{Instance: i})
		}
	}
	return found, last
}

// allowsReduced reports whether a query gets reduced records. As in Nova (api-guide, Handling Down Cells), one that
// sorts, sets a limit, or selects by more than the project does not. Unlike there, a marker keeps them, because they
// have their places in all pages instead of leading the first.
func allowsReduced(caller policy.Caller, q *InstanceQuery) bool {
	allFilters := caller.Can(RuleAllFilters, caller.Own())
	for key := range q.Filters {
		switch key {
		case "all_tenants", "project_id", "tenant_id", "deleted", "marker":
		case "limit", "sort_key", "sort_dir", "status", "changes-since", "changes-before":
			return false
		default:
			if allFilters || slices.Contains(userFilters, key) {
				return false
			}
		}
	}
	return true
}

func (m *merger) merge(ctx context.Context) {
	pointers := map[string][]*regions.Pointer{}
	for p := range regions.Pointers(m.State, m.filter.project) {
		pointers[p.Region] = append(pointers[p.Region], p)
	}
	names := slices.DeleteFunc(regions.Names(m.State), func(name string) bool { return pointers[name] == nil })
	if len(names) == 0 {
		return
	}
	parts, lasts := make([][]*Foreign, len(names)), make([]*Foreign, len(names))
	var wg sync.WaitGroup
	for n, name := range names {
		wg.Go(func() { parts[n], lasts[n] = m.part(ctx, name, pointers[name]) })
	}
	wg.Wait()
	for _, f := range slices.Concat(parts...) {
		m.Instances, m.Foreign[f.Instance.ID] = append(m.Instances, f.Instance), f
	}
	m.Cut = cmp.Or(lasts...) != nil
	m.Instances = paging.Query[*instances.Instance]{Compare: m.order.compare, Marker: m.marker,
		Limit: m.request.Query.Limit, Match: func(i *instances.Instance) bool {
			return !slices.ContainsFunc(lasts, func(last *Foreign) bool {
				return last != nil && m.order.compare(i, last.Instance) > 0
			})
		}}.Page(slices.Values(m.Instances))
}
