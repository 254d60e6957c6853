package job

import (
	"cmp"
	"maps"
	"time"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/internal/schedule"
)

// parseBatch reads the block that says how a group of a batch job is executed.
func parseBatch(in scope, spec *api.GroupSpec, g *jobs.Group) {
	for _, block := range []struct {
		name, path string
		given      bool
	}{
		{"volume", "volumes/0", len(spec.Volumes) > 0}, {"check", "checks/0", len(spec.Checks) > 0},
		{"budget", "budget", spec.Budget != nil}, {"update", "update", spec.Update != nil},
		{"repair", "repair", spec.Repair != nil}, {"balancer", "balancers/0", len(spec.Balancers) > 0},
	} {
		if block.given {
			in.add(block.path, "a batch job has no %s block", block.name)
		}
	}
	if spec.Backup != "" {
		in.add("backup", "a batch job has no backups")
	}
	b, in := cmp.Or(spec.Batch, &api.BatchSpec{}), in.only("batch")
	g.Batch = jobs.Batch{Timeout: in.duration("timeout", b.Timeout, day, time.Second, 365*day),
		Retries:       in.number("retries", b.Retries, 0, maxRestarts),
		Parallel:      in.number("parallel", *cmp.Or(b.Parallel, new(jobs.MaxSlots)), 1, jobs.MaxSlots),
		RequireResult: b.RequireResult}
	if b.RequireResult && len(spec.Networks) == 0 {
		in.add("require_result", "a guest needs a network block to report its result")
	}
	g.Repair = jobs.Repair{Delay: 15 * time.Second, MaxDelay: 15 * time.Minute} // of deletions that fail
}

// parseStarts reads the blocks that say when a batch job runs.
func parseStarts(top scope, spec *api.JobSpec, out *jobs.Spec) {
	if p, in := spec.Periodic, top.only("periodic"); p != nil {
		out.Periodic = &jobs.Periodic{Cron: p.Cron, TimeZone: cmp.Or(p.TimeZone, "UTC"), Overlap: p.Overlap}
		if !out.Batch {
			in.add("", `a periodic block needs type = "batch"`)
		}
		if _, err := schedule.Location(out.Periodic.TimeZone); err != nil {
			in.add("time_zone", "%v", err)
		}
		if _, err := schedule.Parse(p.Cron, "UTC"); err != nil {
			in.add("cron", "%v", err)
		}
	}
	p, in := spec.Parameterized, top.only("parameterized")
	if p == nil {
		return
	}
	out.Parameters = &jobs.Parameters{Required: sorted(p.Required), Defaults: cloneMap(p.Defaults), Payload: p.Payload}
	if !out.Batch {
		in.add("", `a parameterized block needs type = "batch"`)
	}
	if len(p.Required) > 0 && spec.Periodic != nil {
		in.add("required", "a periodic launch has no value for a required parameter (want a default)")
	}
	all := map[string]string{}
	maps.Copy(all, p.Defaults)
	for _, name := range out.Parameters.Required {
		if _, both := all[name]; both {
			in.add("required", "the parameter %.40q is required, and has a default", name)
		}
		all[name] = ""
	}
	if err := validatePart(compute.CreateSpec{Metadata: all}); err != nil {
		in.add("", "%v", err)
	}
}
