package inventory

import (
	"iter"
	"maps"
	"net/url"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/authorities"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/ec2s"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// UsedKinds returns the kinds of resource that Uses accepts.
func UsedKinds() []string { return slices.Sorted(maps.Keys(usedBy)) }

// Uses lists the resources of a project, or for "" of all projects, that depend on a resource. That need not exist any
// more. user is the owner of a key pair. An unknown kind is KindInvalid.
func Uses(rd state.Reader, project structs.ProjectID, user structs.UserID,
	kind, id string) ([]api.ResourceGroup, error) {
	if usedBy[kind] == nil {
		return nil, structs.Errorf(structs.KindInvalid, "invalid kind %.40q (want one of %s)", kind,
			strings.Join(UsedKinds(), ", "))
	}
	s := &search{list: newList(rd), project: project, user: user}
	usedBy[kind](s, id)
	return s.groups, nil
}

// search collects the uses of one resource.
type search struct {
	*list
	project structs.ProjectID // "" is all but except
	except  structs.ProjectID
	user    structs.UserID
	seen    map[use]bool
}

type use struct {
	kind string
	by   api.Resource
}

// found adds an entity once, unless it is nil or of a project that the search leaves out.
func found[T any](s *search, kind string, entity *T) {
	if entity == nil {
		return
	}
	u := use{kind, describe(entity)}
	owner := structs.ProjectID(u.by.ProjectID)
	if s.seen[u] || (s.project != "" && owner != s.project) {
		return
	}
	if s.seen == nil {
		s.seen = map[use]bool{}
	}
	s.seen[u] = true
	switch {
	case owner != s.except:
		s.add(kind, "", u.by)
	case kind == "image" && owner != "": // if another project uses it, that also needs its snapshots and kernel
		s.image(u.by.ID)
	}
}

func foundAll[T any](s *search, kind string, all iter.Seq[*T]) {
	for entity := range all {
		found(s, kind, entity)
	}
}

// within returns the entities that the search covers, by the index of projects if it is for one.
func within[T any](s *search, all func(state.Reader) iter.Seq[*T], owned source[T]) iter.Seq[*T] {
	if s.project == "" {
		return all(s.rd)
	}
	return owned(s.rd, s.project)
}

func (s *search) inInstances(uses func(*instances.Instance) bool) {
	foundAll(s, "instance", state.Where(within(s, instances.AllInstances, instances.Instances), uses))
}

// inVersions searches all versions that jobs keep, because a revert builds any of them.
func (s *search) inVersions(uses func(*jobs.Version, jobs.Group) bool) {
	for j := range within(s, jobs.All, jobs.OfProject) {
		for v := range jobs.Versions(s.rd, j.Key) {
			if slices.ContainsFunc(v.Groups, func(g jobs.Group) bool { return uses(v, g) }) {
				found(s, "job-version", v)
			}
		}
	}
}

func (s *search) inJobNetworks(uses func(jobs.Network) bool) {
	s.inVersions(func(_ *jobs.Version, g jobs.Group) bool { return slices.ContainsFunc(g.Networks, uses) })
}

// inSlots searches the jobs of one project.
func (s *search) inSlots(project structs.ProjectID, uses func(*jobs.Slot) bool) {
	for j := range jobs.OfProject(s.rd, project) {
		for range state.Where(jobs.Slots(s.rd, j.Key), uses) {
			found(s, "job", j)
		}
	}
}

func (s *search) inVPNs(uses func(*authorities.VPN) bool) {
	foundAll(s, "vpn", state.Where(authorities.VPNs(s.rd), uses))
}

// inTemplates finds the launch templates with a value in a parameter whose name has a word, in lower case.
func (s *search) inTemplates(word, value string) {
	for v := range state.From[ec2s.TemplateVersion](s.rd, "ec2_launch_template_versions", "") {
		if s.project != "" && v.ProjectID != s.project {
			continue
		}
		parameters, _ := url.ParseQuery(string(v.Parameters)) // Encode has written them
		for name, values := range parameters {
			if strings.Contains(strings.ToLower(name), word) && slices.Contains(values, value) {
				isOwn := func(t *ec2s.Template) bool { return t.ID == v.TemplateID }
				foundAll(s, "launch-template", state.Where(ec2s.Templates(s.rd, v.ProjectID), isOwn))
			}
		}
	}
}

// behindPorts adds the device of each port, or the port itself if it has none.
func (s *search) behindPorts(ports iter.Seq[*networks.Port]) {
	for p := range ports {
		if !s.deviceOf(p) {
			found(s, "port", p)
		}
	}
}

// deviceOf adds the device of a port, and reports whether the port has one.
func (s *search) deviceOf(p *networks.Port) bool {
	switch {
	case p.OfInstance:
		found(s, "instance", instances.GetInstance(s.rd, structs.InstanceID(p.DeviceID)))
	case p.BalancerID != "":
		found(s, "load-balancer", networks.GetBalancer(s.rd, p.BalancerID))
	case p.Managed():
		found(s, "router", networks.GetRouter(s.rd, structs.RouterID(p.DeviceID)))
		found(s, "floating-ip", networks.GetFloatingIP(s.rd, structs.FloatingIPID(p.DeviceID)))
	case ec2s.GetNAT(s.rd, p.ID) != nil:
		found(s, "nat-gateway", ec2s.GetNAT(s.rd, p.ID))
	default:
		return false
	}
	return true
}
