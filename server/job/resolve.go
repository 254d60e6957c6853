package job

import (
	"cmp"
	"context"
	"fmt"
	"reflect"
	"slices"

	"github.com/agext/levenshtein"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/image"
	"github.com/kilonova-cloud/kilonova/server/paging"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// present is what a job has before a submission. It is empty for a new job.
type present struct {
	version *jobs.Version
	running bool
	slots   map[string]bool // the groups that have slots
	busy    map[string]bool // the groups that have instances
}

func readPresent(rd state.Reader, j *jobs.Job) present {
	p := present{slots: map[string]bool{}, busy: map[string]bool{}}
	if j == nil {
		return p
	}
	p.version, p.running = jobs.CurrentVersion(rd, j), j.Goal == jobs.Running
	for s := range jobs.Slots(rd, j.Key) {
		p.slots[s.Group] = true
		p.busy[s.Group] = p.busy[s.Group] || s.InstanceID != ""
	}
	return p
}

// check refuses a change that the slots of a group could not follow.
func (p present) check(in scope, g *jobs.Group) {
	switch was := p.version.Group(g.Name); {
	case !p.slots[g.Name]:
	case was == nil:
		in.add("", "an earlier group of this name is still being removed")
	case !reflect.DeepEqual(was.Networks, g.Networks):
		in.add("", "the network blocks of a group with slots cannot change (want `kilonova job stop -purge` first, or a "+
			"new name for the group)")
	case p.busy[g.Name] && !reflect.DeepEqual(was.Template, g.Template):
		in.add("", "a group with instances can change only count and repair (want `kilonova job stop` first, or a "+
			"new name for the group)")
	}
}

// resolve returns the version that a spec describes in the caller's project.
func (s *Service) resolve(ctx context.Context, caller policy.Caller, rd state.Reader, spec *api.JobSpec,
	before present) (*jobs.Version, error) {
	groups, problems := parse(spec)
	known, err := s.readNames(ctx, caller, rd)
	if err != nil {
		return nil, err
	}
	for i := range groups {
		g, in := &groups[i], scope{all: &problems}.block("group", i, groups[i].Name)
		was := before.version.Group(g.Name)
		if was == nil || !before.running && !before.busy[g.Name] {
			was = &jobs.Group{}
		}
		known.resolve(in, &spec.Groups[i], g, was)
	}
	for i := 0; i < len(groups) && len(problems) == 0; i++ {
		g, in := &groups[i], scope{all: &problems}.block("group", i, groups[i].Name)
		before.check(in, g)
		first := instanceOf(g, &jobs.Slot{Key: jobs.Key{Job: spec.Name}, Group: g.Name})
		if _, err := s.Compute.PlanGroup(ctx, caller, rd, first, 1); structs.IsKind(err, structs.KindInvalid) {
			in.add("", "%v", err)
		} else if err != nil {
			return nil, err
		}
	}
	if len(problems) > 0 {
		return nil, structs.Errorf(structs.KindInvalid, "%w", problems)
	}
	return &jobs.Version{Groups: groups}, nil
}

// candidates has the values of each name or id of one kind of object.
type candidates map[string][]string

func (c candidates) add(id, name string) {
	c[id] = []string{id}
	if name != id {
		c[name] = append(c[name], id)
	}
}

// find returns the id or key that a name stands for, or notes a problem with the field. If several objects
// have the name, it prefers one of used, the ids that the running job has.
func (c candidates) find(in scope, field, kind, name string, used ...string) string {
	if i := slices.IndexFunc(used, func(id string) bool { return slices.Contains(c[name], id) }); i >= 0 {
		return used[i]
	}
	switch found := c[name]; {
	case name == "": // parse has said so
	case len(found) == 1:
		return found[0]
	case len(found) > 1:
		in.add(field, "%d %ss have the name %.80q (want an id)", len(found), kind, name)
	default:
		in.add(field, "%s %.80q not found.%s", kind, name, c.suggest(name))
	}
	return ""
}

func (c candidates) suggest(name string) string {
	best, least := "", len(name)/3+1
	for other := range c {
		if max(len(name)-len(other), len(other)-len(name)) >= least {
			continue
		}
		if d := levenshtein.Distance(name, other, nil); d < least || d == least && other < best {
			best, least = other, d
		}
	}
	if best == "" {
		return ""
	}
	return fmt.Sprintf(" Did you mean %q?", best)
}

// names has the objects that a caller may name in a spec.
type names struct{ flavors, images, networks, securityGroups, keys candidates }

func (s *Service) readNames(ctx context.Context, caller policy.Caller, rd state.Reader) (*names, error) {
	n := &names{candidates{}, candidates{}, candidates{}, candidates{}, candidates{}}
	for f := range instances.Flavors(rd) {
		if compute.SeesFlavor(caller, f) {
			n.flavors.add(string(f.ID), f.Name)
		}
	}
	for k := range instances.Keypairs(rd, caller.UserID) {
		n.keys[k.Name] = []string{k.PublicKey}
	}
	listed, err := s.Images.List(ctx, caller, image.ListQuery{Limit: paging.NoLimit,
		Match:   func(i *images.Image) bool { return i.Status == images.ImageActive },
		Compare: func(a, b *images.Image) int { return cmp.Compare(a.ID, b.ID) }})
	if err != nil {
		return nil, err
	}
	for _, i := range listed {
		name := string(i.ID)
		if image.InDefaultList(caller.ProjectID, i) { // a stranger's image must not take a name
			name = i.Name
		}
		n.images.add(string(i.ID), name)
	}
	nets, err := s.Compute.Networks.Networks(ctx, caller)
	if err != nil {
		return nil, err
	}
	for _, net := range nets {
		n.networks.add(net.ID, net.Name)
	}
	for g := range networks.ProjectSecurityGroups(rd, caller.ProjectID) {
		n.securityGroups.add(string(g.ID), g.Name)
	}
	return n, nil
}

// resolve sets the ids and the public key in a group. was is the group that runs, or empty. Names keep
// their meaning in it, so that any member can submit the same file again.
func (n *names) resolve(in scope, spec *api.GroupSpec, g, was *jobs.Group) {
	t, old := &g.Template, &was.Template
	t.FlavorID = structs.FlavorID(n.flavors.find(in, "flavor", "flavor", spec.Flavor, string(old.FlavorID)))
	t.ImageID = structs.ImageID(n.images.find(in, "image", "image", spec.Image, string(old.ImageID)))
	t.PublicKey = old.PublicKey
	if t.KeyName != old.KeyName {
		t.PublicKey = n.keys.find(in, "key", "key pair", t.KeyName)
	}
	for i, net := range spec.Networks[:min(len(spec.Networks), maxNetworks)] {
		at, used := in.block("network", i, net.Name), jobs.Network{}
		at.name = in.name
		if i < len(was.Networks) {
			used = was.Networks[i]
		}
		port := jobs.Network{ID: structs.NetworkID(n.networks.find(at, "name", "network", net.Name, string(used.ID)))}
		if !slices.Equal(net.SecurityGroups, []string{networks.DefaultGroupName}) {
			for _, name := range net.SecurityGroups[:min(len(net.SecurityGroups), maxSecurityGroups)] {
				port.SecurityGroups = append(port.SecurityGroups,
					n.securityGroups.find(at, "security_groups", "security group", name, used.SecurityGroups...))
			}
		}
		g.Networks = append(g.Networks, port)
	}
}
