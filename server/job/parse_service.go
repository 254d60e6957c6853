package job

import (
	"cmp"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
)

const day = 24 * time.Hour

// parseService reads the blocks that say how a group of a service is kept.
func parseService(in scope, spec *api.GroupSpec, g *jobs.Group) {
	if spec.Batch != nil {
		in.add("batch", `a batch block needs type = "batch" in the job`)
	}
	seen := map[string]bool{}
	for i, c := range atMost(in, "check", spec.Checks, maxChecks) {
		at := in.block("check", i, c.Name)
		if at.label(c.Name, seen); len(spec.Networks) == 0 {
			at.add("", "a check needs a network block")
		}
		g.Checks = append(g.Checks, parseCheck(at, &c))
	}
	g.Budget = parseBudget(in.only("budget"), cmp.Or(spec.Budget, &api.BudgetSpec{}), len(g.Volumes) > 0)
	g.Backup = spec.Backup
	parseBalancers(in, spec, g)
	g.Update = parseUpdate(in.only("update"), cmp.Or(spec.Update, &api.UpdateSpec{}), g.Drain())
	g.Repair = parseRepair(in.only("repair"), cmp.Or(spec.Repair, &api.RepairSpec{}))
}

func parseCheck(in scope, spec *api.CheckSpec) networks.Check {
	c := networks.Check{Name: spec.Name, Port: in.number("port", spec.Port, 1, 65535), Path: spec.Path, TLS: spec.TLS,
		Interval: in.duration("interval", spec.Interval, 10*time.Second, 2*time.Second, time.Hour),
		Timeout:  in.duration("timeout", spec.Timeout, 2*time.Second, 100*time.Millisecond, time.Minute),
		Failures: in.number("failures", *cmp.Or(spec.Failures, new(3)), 1, 100)}
	_, err := url.ParseRequestURI(c.Path)
	if c.Path != "" && (err != nil || c.Path[0] != '/' || len(c.Path) > 255 || strings.Contains(c.Path, " ")) {
		in.add("path", "invalid path %.40q (want one that begins with /, of at most 255 bytes, without spaces)", c.Path)
	}
	return c
}

func parseBudget(in scope, spec *api.BudgetSpec, hasVolumes bool) jobs.Budget {
	amount := func(field string, text api.Amount) (a jobs.Amount) {
		digits, percent := strings.CutSuffix(string(text), "%")
		n, err := strconv.Atoi(digits)
		if err != nil || n < 0 || n > jobs.MaxSlots || percent && n > 100 {
			in.add(field, `invalid %s %.40q (want a number from 0 to %d, or a percentage such as "25%%")`, field, text,
				jobs.MaxSlots)
			return jobs.Amount{N: 1}
		}
		return jobs.Amount{N: n, Percent: percent}
	}
	b := jobs.Budget{MaxUnavailable: amount("max_unavailable", cmp.Or(spec.MaxUnavailable, "1")),
		MaxSurge: amount("max_surge", cmp.Or(spec.MaxSurge, "0"))}
	switch {
	case b.MaxSurge.N > 0 && hasVolumes:
		in.add("max_surge", "a group with a volume block has no extra slots (want max_surge = 0)")
	case b.MaxSurge.N == 0 && b.MaxUnavailable.N == 0:
		in.add("max_unavailable", "max_unavailable and max_surge are both 0, so nothing could ever change")
	}
	return b
}

func parseUpdate(in scope, spec *api.UpdateSpec, drain time.Duration) jobs.Update {
	u := jobs.Update{Canary: in.number("canary", spec.Canary, 0, jobs.MaxSlots), AutoPromote: spec.AutoPromote,
		AutoRevert:     *cmp.Or(spec.AutoRevert, new(true)),
		MinHealthyTime: in.duration("min_healthy_time", spec.MinHealthyTime, 10*time.Second, 0, day/4)}
	u.HealthyDeadline = in.duration("healthy_deadline", spec.HealthyDeadline, max(5*time.Minute, 2*u.MinHealthyTime),
		time.Second, day/2)
	u.ProgressDeadline = in.duration("progress_deadline", spec.ProgressDeadline,
		min(day, max(30*time.Minute, 2*(u.HealthyDeadline+drain))), time.Second, day)
	if u.HealthyDeadline <= u.MinHealthyTime {
		in.add("healthy_deadline", "healthy_deadline %s is not longer than min_healthy_time %s",
			brief(u.HealthyDeadline), brief(u.MinHealthyTime))
	}
	if u.ProgressDeadline <= u.MinHealthyTime {
		in.add("progress_deadline", "progress_deadline %s is not longer than min_healthy_time %s",
			brief(u.ProgressDeadline), brief(u.MinHealthyTime))
	}
	if u.ProgressDeadline <= drain {
		in.add("progress_deadline", "progress_deadline %s is not longer than the drain %s of a balancer",
			brief(u.ProgressDeadline), brief(drain))
	}
	if u.AutoPromote && u.Canary == 0 {
		in.add("auto_promote", "auto_promote needs a canary")
	}
	for u.Allow < jobs.Replace && u.Allow.String() != spec.Allow {
		u.Allow++
	}
	if spec.Allow != "" && u.Allow.String() != spec.Allow {
		in.add("allow", `invalid allow %.40q (want "none", "in-place", "resize", "rebuild" or "replace")`, spec.Allow)
	}
	return u
}

func parseRepair(in scope, spec *api.RepairSpec) jobs.Repair {
	r := jobs.Repair{Restarts: in.number("restarts", *cmp.Or(spec.Restarts, new(2)), 0, maxRestarts),
		UnhealthyAfter: in.duration("unhealthy_after", spec.UnhealthyAfter, 5*time.Minute, 0, day),
		LostAfter:      in.duration("lost_after", spec.LostAfter, time.Minute, 0, day),
		Delay:          in.duration("delay", spec.Delay, 15*time.Second, time.Second, day)}
	r.MaxDelay = in.duration("max_delay", spec.MaxDelay, max(r.Delay, 15*time.Minute), time.Second, day)
	if r.MaxDelay < r.Delay {
		in.add("max_delay", "max_delay %s is less than delay %s", brief(r.MaxDelay), brief(r.Delay))
	}
	return r
}
