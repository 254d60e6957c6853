package native

import (
	"cmp"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/whatif"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/schema"
)

var (
	capacityQuery = schema.Must(`{"type": "object", "additionalProperties": false, "properties": {
		"zone": ` + someText + `, "project": ` + someText + `}}`)
	failoverQuery = schema.Must(`{"type": "object", "additionalProperties": false, "properties": {
		"by": {"type": "string", "enum": ["host", "zone"]}}}`)
)

func (s *service) capacity(r *httpapi.Request) (any, error) {
	all, index, err := s.opts.Compute.Capacity(r.Context(), r.Caller, r.Query().Get("zone"), r.Query().Get("project"))
	if err != nil {
		return nil, err
	}
	v := api.Capacity{Index: index, Flavors: []api.FlavorCapacity{}}
	for _, room := range all {
		v.Partial = v.Partial || room.Partial
		v.Flavors = append(v.Flavors, api.FlavorCapacity{FlavorID: string(room.Flavor.ID), Flavor: room.Flavor.Name,
			Zone: room.Zone, Count: room.Count, Limit: room.Limit, Partial: room.Partial})
	}
	return v, nil
}

func (s *service) failover(r *httpapi.Request) (any, error) {
	by := cmp.Or(r.Query().Get("by"), "host")
	f, err := s.opts.Compute.Failover(r.Context(), r.Caller, by == "zone")
	if err != nil {
		return nil, err
	}
	v := api.Failover{Index: f.Index, By: by, Survives: !f.Partial, Partial: f.Partial, Domains: []api.FailureDomain{}}
	for _, d := range f.Domains {
		domain := s.viewDomain(r.Core.Stale(), d)
		v.Domains, v.Survives = append(v.Domains, domain), v.Survives && domain.Movable == len(d.Fates)
	}
	return v, nil
}

func (s *service) viewDomain(rd state.Reader, d *whatif.Domain) api.FailureDomain {
	v := api.FailureDomain{Name: d.Name, Instances: []api.FailoverInstance{}}
	counts := map[whatif.Verdict]*int{whatif.Movable: &v.Movable, whatif.NoRoom: &v.NoRoom,
		whatif.DataUnreachable: &v.DataUnreachable, whatif.Blocked: &v.Blocked}
	for _, f := range d.Fates {
		*counts[f.Verdict]++
		if f.NeedsFencing {
			v.NeedFencing++
		}
		if f.LosesDisks {
			v.LoseDisks++
		}
		v.Instances = append(v.Instances, api.FailoverInstance{ID: string(f.Instance.ID), Name: f.Instance.Name,
			Verdict: string(f.Verdict), To: f.To, Filter: f.Filter, Reason: f.Reason, NeedsFencing: f.NeedsFencing,
			LosesDisks: f.LosesDisks, Restart: s.viewRestart(rd, &f)})
	}
	return v
}
