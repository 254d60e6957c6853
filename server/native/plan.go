package native

import (
	"cmp"
	"slices"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/whatif"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/body"
	"github.com/kilonova-cloud/kilonova/server/httpapi/schema"
)

const (
	someText = `{"type": "string", "minLength": 1}`
	someIDs  = `{"type": ["string", "array"], "format": "uuid", "maxItems": 100,
		"items": {"type": "string", "format": "uuid"}}`
)

var planSchema = schema.Must(`{"title": "PlanRequest",
	"type": "object", "additionalProperties": false,
	"required": ["flavor_id"], "properties": {
	"flavor_id": ` + someText + `, "image_id": ` + someText + `,
	"zone": {"type": "string"}, "key_name": {"type": "string"}, "auto_network": {"type": "boolean"},
	"network_ids": {"type": "array", "maxItems": 100, "items": ` + someText + `},
	"security_groups": {"type": "array", "maxItems": 100, "items": ` + someText + `},
	"count": {"type": "integer", "minimum": 1},
	"hints": {"type": "object", "properties": {"same_host": ` + someIDs + `, "different_host": ` + someIDs + `,
		"build_near_host_ip": {"type": "string", "oneOf": [{"format": "ipv4"}, {"format": "ipv6"}]},
		"cidr": {"type": "string"}}},
	"volumes": {"type": "array", "maxItems": 100, "items": {"type": "object", "additionalProperties": false,
		"properties": {"volume_id": ` + someText + `, "type": ` + someText + `, "boot": {"type": "boolean"},
		"size_gib": {"type": "integer", "minimum": 1, "maximum": 2147483647}}}},
	"without_hosts": {"type": "array", "maxItems": 1000, "items": ` + someText + `},
	"add_hosts": {"type": "object", "additionalProperties": false, "required": ["like", "count"],
		"properties": {"like": ` + someText + `, "count": {"type": "integer"}}}}}`)

// planView is the result of a dry run. Only administrators see the names of hosts.
type planView struct {
	api.Plan
	Host string `json:"host,omitempty"`
}

func (s *service) plan(r *httpapi.Request) (any, error) {
	var req api.PlanRequest
	if err := body.Unmarshal(r.Body, &req); err != nil {
		return nil, httpapi.BadRequest("invalid request: %v", err)
	}
	spec, err := planSpec(&req)
	if err != nil {
		return nil, err
	}
	p, err := s.opts.Compute.Explain(r.Context(), r.Caller, spec)
	if err != nil {
		return nil, err
	}
	admin, count := r.Caller.IsAdmin(), max(1, req.Count)
	v := planView{Plan: api.Plan{Fits: p.Placed == count, Explanation: *viewExplanation(p.Explanation, admin),
		Index: p.Index, Count: count, Placed: p.Placed, QuotaAllows: p.QuotaAllows, Partial: p.Partial}}
	if p.Refusal != nil {
		v.Refusal = p.Refusal.Error()
	}
	if admin {
		v.addHosts(p)
	}
	return v, nil
}

func planSpec(req *api.PlanRequest) (compute.PlanSpec, error) {
	spec := compute.PlanSpec{Count: req.Count, WithoutHosts: req.WithoutHosts, CreateSpec: compute.CreateSpec{
		FlavorID: req.FlavorID, ImageID: req.ImageID, Zone: req.Zone, KeyName: req.KeyName,
		SecurityGroups: req.SecurityGroups, Hints: req.Hints, Multiattach: true}}
	if req.AutoNetwork && len(req.NetworkIDs) > 0 {
		return spec, httpapi.BadRequest("auto_network conflicts with network_ids (want only one of them)")
	}
	if req.AutoNetwork {
		spec.NetworkChoice = compute.NetworksAuto
	}
	for _, id := range req.NetworkIDs {
		spec.Networks = append(spec.Networks, compute.NetworkRequest{NetworkID: id})
	}
	if req.AddHosts != nil {
		spec.AddLike, spec.AddHosts = req.AddHosts.Like, req.AddHosts.Count
	}
	for _, v := range req.Volumes {
		d := compute.BlockDevice{SourceType: "blank", DestinationType: "volume", BootIndex: -1, Size: v.SizeGiB,
			VolumeType: v.Type}
		switch {
		case (v.VolumeID == "") == (v.SizeGiB == 0) || v.VolumeID != "" && v.Type != "":
			return spec, httpapi.BadRequest("invalid volume (want volume_id, or size_gib with an optional type)")
		case v.Boot && v.VolumeID != "" && req.ImageID != "":
			return spec, httpapi.BadRequest("invalid boot volume (want image_id only for a new one)")
		case v.VolumeID != "":
			d.SourceType, d.UUID = "volume", v.VolumeID
		case v.Boot && req.ImageID != "":
			d.SourceType, d.UUID, spec.ImageID = "image", req.ImageID, ""
		}
		if v.Boot {
			d.BootIndex = 0
		}
		spec.Devices = append(spec.Devices, d)
	}
	return spec, nil
}

// addHosts adds all parts of a plan that name hosts.
func (v *planView) addHosts(p *compute.Planned) {
	counts := map[string]int{}
	for _, h := range p.Hosts {
		v.Host = cmp.Or(v.Host, h.Name)
		counts[h.Name]++
	}
	for name, n := range counts {
		v.Hosts = append(v.Hosts, api.HostCount{Host: name, Count: n})
	}
	slices.SortFunc(v.Hosts, func(a, b api.HostCount) int {
		return cmp.Or(b.Count-a.Count, cmp.Compare(a.Host, b.Host))
	})
	if len(p.Misses) > 0 {
		m := p.Misses[0]
		v.NearestMiss = &api.Miss{Host: m.Host.Name, Filters: m.Filters, Reasons: m.Reasons}
	}
	for _, w := range p.Best {
		v.Best = append(v.Best, api.HostWeight{Host: w.Host.Name, Weight: w.Total, Weighers: w.Parts})
	}
	for _, r := range p.Remedies {
		v.Remedies = append(v.Remedies, viewRemedy(r))
	}
}

func viewRemedy(r whatif.Remedy) api.Remedy {
	v := api.Remedy{Quota: r.Quota}
	for _, h := range r.Enable {
		v.EnableHosts = append(v.EnableHosts, h.Name)
	}
	if r.Add > 0 {
		v.AddHosts = &api.AddHosts{Like: r.Like.Name, Count: r.Add}
	}
	for _, m := range r.Migrations {
		v.Migrations = append(v.Migrations,
			api.PlannedMigration{InstanceID: string(m.Instance.ID), From: m.Instance.Host, To: m.To.Name})
	}
	return v
}
