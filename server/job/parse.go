package job

import (
	"cmp"
	"maps"
	"math"
	"net/netip"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/server/compute"
)

// parse returns a spec with its defaults, but without ids. It has no groups if it is past a limit.
func parse(spec *api.JobSpec) (out jobs.Spec, problems Problems) {
	top := scope{all: &problems}
	if !jobName.MatchString(spec.Name) {
		top.add("name", "invalid job name %.40q (want a lower-case letter, then up to 29 of those, digits and dashes)",
			spec.Name)
	}
	if out.Batch = spec.Type == "batch"; !out.Batch && spec.Type != "" && spec.Type != "service" {
		top.add("type", `invalid type %.40q (want "service" or "batch")`, spec.Type)
	}
	if size := sizeOf(spec); size > MaxBytes {
		top.add("", "the job has %d bytes in JSON (want at most %d)", size, MaxBytes)
		return out, problems
	}
	if n := len(spec.Groups); n == 0 || n > maxGroups {
		top.add("", "the job has %d groups (want 1 to %d)", n, maxGroups)
		return out, problems
	}
	if jsonSize(spec.Source) > MaxSourceBytes {
		top.add("source", "the source is too large (want at most %d bytes in JSON)", MaxSourceBytes)
	}
	parseStarts(top, spec, &out)
	seen, left := map[string]bool{}, jobs.MaxSlots
	for i := range spec.Groups {
		in := top.block("group", i, spec.Groups[i].Name)
		g := parseGroup(in, spec, &spec.Groups[i])
		if seen[g.Name] {
			in.add("name", "another group has this name")
		}
		if g.Count < 0 || g.Count > left {
			in.add("count", "invalid count %d (want 0 to %d: a job has at most %d slots)", g.Count, left, jobs.MaxSlots)
			g.Count = 0
		}
		seen[g.Name], left = true, left-g.Count
		out.Groups = append(out.Groups, g)
	}
	checkOrder(top, &jobs.Version{Spec: out})
	return out, problems
}

func parseGroup(in scope, job *api.JobSpec, spec *api.GroupSpec) jobs.Group {
	g := jobs.Group{Name: spec.Name, Count: *cmp.Or(spec.Count, new(1)), After: sorted(spec.After),
		Template: parseTemplate(in, job, spec), Placement: parsePlacement(in, spec)}
	if !groupName.MatchString(g.Name) {
		in.add("name", "invalid name (want a lower-case letter, then up to 15 of those, digits and inner dashes)")
	}
	for i, n := range atMost(in, "network", spec.Networks, maxNetworks) {
		g.Networks = append(g.Networks, parseNetwork(in.block("network", i, n.Name), &n))
	}
	checkBounds(in, job, &g)
	parseProgram(in, job, spec, &g)
	if job.Type == "batch" {
		parseBatch(in, spec, &g)
		return g
	}
	seen := map[string]bool{}
	for i, v := range atMost(in, "volume", spec.Volumes, maxVolumes) {
		at := in.block("volume", i, v.Name)
		if at.label(v.Name, seen); v.Size < 1 || v.Size > math.MaxInt32 {
			at.add("size", "invalid size %d (want GiB, at least 1)", v.Size)
		}
		g.Volumes = append(g.Volumes, jobs.Volume{Name: v.Name, SizeGiB: v.Size})
	}
	parseService(in, spec, &g)
	return g
}

func parseTemplate(in scope, job *api.JobSpec, spec *api.GroupSpec) jobs.Template {
	t := jobs.Template{KeyName: spec.Key, UserData: spec.UserData, Metadata: cloneMap(spec.Metadata),
		Hints: cloneMap(spec.Hints), Tags: sorted(spec.Tags), ConfigDrive: spec.ConfigDrive, RootGiB: spec.RootVolume}
	if spec.Flavor == "" {
		in.add("flavor", "missing flavor")
	}
	in.notHash("user_data", spec.UserData)
	if spec.Image == "" {
		in.add("image", "missing image")
	}
	policy := instances.PartitionPolicy(cmp.Or(spec.OnPartition, spec.Hints["on_partition"]))
	// A retry must not run beside the first attempt. Without retries, stopping the guest would only fail the run.
	if policy == "" && job.Type == "batch" && spec.Batch != nil && spec.Batch.Retries > 0 {
		policy = instances.PartitionStop
	}
	switch policy {
	case "":
	case instances.PartitionKeep, instances.PartitionStop:
		if t.Hints == nil {
			t.Hints = map[string]string{}
		}
		t.Hints["on_partition"] = string(policy)
	default:
		in.add("on_partition", `invalid on_partition %.40q (want "keep" or "stop")`, policy)
	}
	if spec.RootVolume < 0 || spec.RootVolume > math.MaxInt32 {
		in.add("root_volume", "invalid root_volume %d (want GiB, or 0 for a local disk)", spec.RootVolume)
	}
	return t
}

func parseNetwork(in scope, spec *api.NetworkSpec) (n jobs.Network) {
	if spec.Name == "" || slices.Contains(spec.SecurityGroups, "") {
		in.add("", "a name is empty")
	}
	if count := len(spec.SecurityGroups); count > maxSecurityGroups || count == 0 && spec.SecurityGroups != nil {
		in.add("security_groups", "%d security groups (want 1 to %d)", count, maxSecurityGroups)
	}
	seen := map[netip.Addr]bool{}
	for _, text := range spec.Addresses {
		address, err := netip.ParseAddr(text)
		if err != nil || address.Zone() != "" || seen[address] {
			in.add("addresses", "invalid address %.50q (want an IP address that no other slot has)", text)
		}
		seen[address], n.Addresses = true, append(n.Addresses, address.String())
	}
	return n
}

func parsePlacement(in scope, spec *api.GroupSpec) (p jobs.Placement) {
	rule := func(at scope, attribute string, values []string, own string) jobs.Rule {
		key, isLabel := strings.CutPrefix(attribute, jobs.AttributeLabel)
		if attribute != own && attribute != jobs.AttributeZone && (!isLabel || key == "" || len(key) > 200) {
			at.add("attribute", `invalid attribute (want %q, "zone" or "label.KEY")`, own)
		}
		if n := len(values); own == jobs.AttributeTrait && (n == 0 || n > maxValues || slices.Contains(values, "")) {
			at.add("values", "invalid values (want a list of 1 to %d texts)", maxValues)
		}
		return jobs.Rule{Attribute: attribute, Values: sorted(values)}
	}
	for i, c := range atMost(in, "constraint", spec.Constraints, maxRules) {
		r := rule(in.block("constraint", i, c.Attribute), c.Attribute, c.Values, jobs.AttributeTrait)
		r.Not = c.Not
		p.Constraints = append(p.Constraints, r)
	}
	for i, a := range atMost(in, "affinity", spec.Affinities, maxRules) {
		at := in.block("affinity", i, a.Attribute)
		r := rule(at, a.Attribute, a.Values, jobs.AttributeTrait)
		r.Weight = at.number("weight", *cmp.Or(a.Weight, new(50)), -100, 100)
		p.Affinities = append(p.Affinities, r)
	}
	for i, s := range atMost(in, "spread", spec.Spreads, maxRules) {
		at := in.block("spread", i, s.Attribute)
		r := rule(at, s.Attribute, nil, jobs.AttributeHost)
		r.Max = at.number("max", s.Max, 0, jobs.MaxSlots)
		p.Spreads = append(p.Spreads, r)
	}
	return p
}

// checkOrder notes a problem for each group that comes after an unknown one, or after itself.
func checkOrder(top scope, v *jobs.Version) {
	for i, g := range v.Groups {
		in := top.block("group", i, g.Name)
		for _, name := range g.After {
			if v.Group(name) == nil {
				in.add("after", "the job has no group %.40q", name)
			}
		}
		if slices.Contains(earlierGroups(v, &g), g.Name) {
			in.add("after", "the group would wait for itself")
		}
	}
}

// earlierGroups returns the names of the groups that a group comes after, also through others.
func earlierGroups(v *jobs.Version, g *jobs.Group) []string {
	earlier := slices.Clone(g.After)
	for n := 0; n < len(earlier); n++ {
		for _, name := range cmp.Or(v.Group(earlier[n]), &jobs.Group{}).After {
			if v.Group(name) != nil && !slices.Contains(earlier, name) {
				earlier = append(earlier, name)
			}
		}
	}
	return earlier
}

// cloneMap returns nil for an empty map, as the log does.
func cloneMap(m map[string]string) map[string]string {
	if len(m) == 0 {
		return nil
	}
	return maps.Clone(m)
}

// sorted returns the different texts of a list in order, and nil for none.
func sorted(list []string) []string { return slices.Compact(slices.Sorted(slices.Values(list))) }

// checkBounds applies the bounds of Compute to the slot with the longest name that a group can have.
func checkBounds(in scope, job *api.JobSpec, g *jobs.Group) {
	longest := &jobs.Slot{Key: jobs.Key{Job: job.Name}, Group: g.Name, Index: 2 * jobs.MaxSlots}
	if job.Type == "batch" {
		longest.Run = math.MaxInt32
	}
	all := instanceOf(g, longest)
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
		if err := validatePart(part.spec); err != nil {
			in.add(part.field, "%v", err)
		}
	}
}

// validatePart applies the bounds of Compute to the fields that a spec has.
func validatePart(spec compute.CreateSpec) error {
	spec.Name = "slot"
	return spec.Validate()
}
