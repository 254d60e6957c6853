package job

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/server/compute"
)

// The limits of a spec.
const (
	MaxBytes          = 256 << 10 // in JSON
	maxGroups         = 32
	maxNetworks       = 16 // of a group
	maxSecurityGroups = 32 // of a network
	maxRestarts       = 100
	maxProblems       = 1000 // that are reported
)

var (
	jobName     = regexp.MustCompile(`^[a-z][a-z0-9-]{0,29}$`)
	groupName   = regexp.MustCompile(`^[a-z][a-z0-9]{0,15}$`)
	placeholder = regexp.MustCompile(`{{ *(slot|job)\.\w* *}}`)
)

// Problems are the mistakes in a spec.
type Problems []api.Problem

func (p Problems) Error() string {
	if len(p) == 1 {
		return p[0].Message
	}
	return fmt.Sprintf("%s (the first of %d mistakes)", p[0].Message, len(p))
}

// scope is a block of a spec, in which problems are noted.
type scope struct {
	all        *Problems
	path, name string
}

// add notes a problem with a field of the block, or for "" with the block itself.
func (s scope) add(field, format string, args ...any) {
	if len(*s.all) == maxProblems {
		return
	}
	*s.all = append(*s.all, api.Problem{Path: strings.TrimSuffix(s.path+"/"+field, "/"),
		Message: s.name + fmt.Sprintf(format, args...)})
}

// block returns the scope of a labelled block in s.
func (s scope) block(kind string, i int, label string) scope {
	return scope{s.all, fmt.Sprintf("%s/%ss/%d", s.path, kind, i), fmt.Sprintf("%s%s %.40q: ", s.name, kind, label)}
}

// Validate returns the mistakes that a spec has in any cloud.
func Validate(spec *api.JobSpec) Problems {
	_, problems := parse(spec)
	return problems
}

// Sendable reports whether a request can carry the spec to a server, which finds more mistakes than Validate.
func Sendable(spec *api.JobSpec) bool {
	return jobName.MatchString(spec.Name) && sizeOf(spec) <= MaxBytes
}

func sizeOf(spec *api.JobSpec) int {
	text, _ := json.Marshal(spec) // it has only texts and numbers
	return len(text)
}

// parse returns the groups of a spec with their defaults, but without ids. It returns none if the spec
// is past a limit.
func parse(spec *api.JobSpec) (groups []jobs.Group, problems Problems) {
	top := scope{all: &problems}
	if !jobName.MatchString(spec.Name) {
		top.add("name", "invalid job name %.40q (want a lower-case letter, then up to 29 of those, digits and dashes)",
			spec.Name)
	}
	if spec.Type != "" && spec.Type != "service" {
		top.add("type", `invalid type %.40q (want "service")`, spec.Type)
	}
	if size := sizeOf(spec); size > MaxBytes {
		top.add("", "the job has %d bytes in JSON (want at most %d)", size, MaxBytes)
		return nil, problems
	}
	if n := len(spec.Groups); n == 0 || n > maxGroups {
		top.add("", "the job has %d groups (want 1 to %d)", n, maxGroups)
		return nil, problems
	}
	seen, left := map[string]bool{}, jobs.MaxSlots
	for i := range spec.Groups {
		in := top.block("group", i, spec.Groups[i].Name)
		g := parseGroup(in, spec.Name, &spec.Groups[i])
		if seen[g.Name] {
			in.add("name", "another group has this name")
		}
		if g.Count < 0 || g.Count > left {
			in.add("count", "invalid count %d (want 0 to %d: a job has at most %d slots)", g.Count, left, jobs.MaxSlots)
			g.Count = 0
		}
		seen[g.Name], left = true, left-g.Count
		groups = append(groups, g)
	}
	return groups, problems
}

func parseGroup(in scope, job string, spec *api.GroupSpec) jobs.Group {
	g := jobs.Group{Name: spec.Name, Count: *cmp.Or(spec.Count, new(1)),
		Template: jobs.Template{KeyName: spec.Key, UserData: spec.UserData, Metadata: cloneMap(spec.Metadata),
			Hints: cloneMap(spec.Hints), Tags: append([]string(nil), spec.Tags...), ConfigDrive: spec.ConfigDrive,
			RootGiB: spec.RootVolume}}
	if !groupName.MatchString(g.Name) {
		in.add("name", "invalid name (want a lower-case letter, then up to 15 of those and digits)")
	}
	if spec.Flavor == "" {
		in.add("flavor", "missing flavor")
	}
	if spec.Image == "" {
		in.add("image", "missing image")
	}
	switch instances.PartitionPolicy(spec.OnPartition) {
	case "":
	case instances.PartitionKeep, instances.PartitionStop:
		if g.Template.Hints == nil {
			g.Template.Hints = map[string]string{}
		}
		g.Template.Hints["on_partition"] = spec.OnPartition
	default:
		in.add("on_partition", `invalid on_partition %.40q (want "keep" or "stop")`, spec.OnPartition)
	}
	if spec.RootVolume < 0 {
		in.add("root_volume", "invalid root_volume %d (want GiB, or 0 for a local disk)", spec.RootVolume)
	}
	if len(spec.Networks) > maxNetworks {
		in.add("", "%d networks are too many (want at most %d)", len(spec.Networks), maxNetworks)
	}
	for i, n := range spec.Networks {
		at := in.block("network", i, n.Name)
		if n.Name == "" || slices.Contains(n.SecurityGroups, "") {
			at.add("", "a name is empty")
		}
		if count := len(n.SecurityGroups); count > maxSecurityGroups || count == 0 && n.SecurityGroups != nil {
			at.add("security_groups", "%d security groups (want 1 to %d)", count, maxSecurityGroups)
		}
	}
	checkBounds(in, job, &g)
	g.Repair = parseRepair(scope{in.all, in.path + "/repair", in.name}, cmp.Or(spec.Repair, &api.RepairSpec{}))
	return g
}

// cloneMap returns nil for an empty map, as the log does.
func cloneMap(m map[string]string) map[string]string {
	if len(m) == 0 {
		return nil
	}
	return maps.Clone(m)
}

// checkBounds applies the bounds of Compute to the slot with the longest name that a group can have.
func checkBounds(in scope, job string, g *jobs.Group) {
	all := instanceOf(g, &jobs.Slot{Key: jobs.Key{Job: job}, Group: g.Name, Index: jobs.MaxSlots - 1})
	for _, part := range []struct {
		field string
		spec  compute.CreateSpec
	}{
		{"user_data", compute.CreateSpec{UserData: all.UserData}},
		{"metadata", compute.CreateSpec{Metadata: all.Metadata}},
		{"tags", compute.CreateSpec{Tags: all.Tags}},
	} {
		texts := append(slices.Sorted(maps.Values(part.spec.Metadata)), string(part.spec.UserData))
		if left := placeholder.FindString(strings.Join(texts, "\n")); left != "" {
			in.add(part.field, "invalid placeholder %.40q (want {{slot.index}}, {{slot.name}} or {{job.name}})", left)
		}
		part.spec.Name = "slot"
		if err := part.spec.Validate(); err != nil {
			in.add(part.field, "%v", err)
		}
	}
}

func parseRepair(in scope, spec *api.RepairSpec) jobs.Repair {
	duration := func(field, text string, def time.Duration) time.Duration {
		d, err := time.ParseDuration(cmp.Or(text, def.String()))
		if err != nil || d < time.Second || d > 24*time.Hour {
			in.add(field, `invalid %s %.40q (want a duration from "1s" to "24h")`, field, text)
			return def
		}
		return d
	}
	r := jobs.Repair{Restarts: *cmp.Or(spec.Restarts, new(2)), Delay: duration("delay", spec.Delay, 15*time.Second)}
	r.MaxDelay = duration("max_delay", spec.MaxDelay, max(r.Delay, 15*time.Minute))
	if r.Restarts < 0 || r.Restarts > maxRestarts {
		in.add("restarts", "invalid restarts %d (want 0 to %d)", r.Restarts, maxRestarts)
	}
	if r.MaxDelay < r.Delay {
		in.add("max_delay", "max_delay %v is less than delay %v", r.MaxDelay, r.Delay)
	}
	return r
}
