package job

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"github.com/agext/levenshtein"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/network"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// resolve returns what a spec describes in the caller's project. running is the version that runs, or nil.
func (s *Service) resolve(ctx context.Context, caller policy.Caller, rd state.Reader, spec *api.JobSpec,
	running *jobs.Version) (jobs.Spec, Problems, error) {
	out, problems := parse(spec)
	known, err := s.readNames(ctx, caller, rd, spec.Groups[:len(out.Groups)])
	if err != nil {
		return out, nil, err
	}
	for i := range out.Groups {
		g, in := &out.Groups[i], scope{all: &problems}.block("group", i, out.Groups[i].Name)
		known.resolve(in, &spec.Groups[i], g, cmp.Or(running.Group(g.Name), &jobs.Group{}))
		if s.Neutron == nil {
			checkNetworks(in, rd, caller, g)
		} else if g.Program != nil {
			in.add("", "commands and files do not work with an external Neutron")
		} else if len(g.Checks) > 0 {
			in.add("checks/0", "checks do not work with an external Neutron")
		} else if err := s.nameDefaultGroups(ctx, caller, known, g); err != nil {
			return out, nil, err
		}
		if err := s.resolveProgram(ctx, caller, rd, in, g, out.Batch); err != nil {
			return out, nil, err
		}
	}
	return out, problems, nil
}

// checkNetworks notes the addresses, floating IPs and checks that the networks of a group do not allow.
func checkNetworks(in scope, rd state.Reader, caller policy.Caller, g *jobs.Group) {
	for i, n := range g.Networks {
		found := networks.GetNetwork(rd, n.ID)
		if found == nil {
			continue
		}
		at, subnets := in.block("network", i, found.Name), slices.Collect(networks.NetworkSubnets(rd, n.ID))
		for _, text := range n.Addresses {
			address, err := netip.ParseAddr(text)
			if err == nil && !slices.ContainsFunc(subnets,
				func(s *networks.Subnet) bool { return s.CIDR.Contains(address) }) {
				at.add("addresses", "no subnet of the network has the address %s", text)
			}
		}
		if from := networks.GetNetwork(rd, n.FloatingFrom); from != nil && !network.ExternalFor(rd, caller, from) {
			at.add("floating_ip", "network %.80q is not external", from.Name)
		}
		servesRunner := func(s *networks.Subnet) bool { return !s.NoDHCP && s.CIDR.Addr().Is4() }
		if i == 0 && g.Program != nil && !slices.ContainsFunc(subnets, servesRunner) {
			at.add("", "commands and files need an IPv4 subnet with DHCP on the first network")
		}
		if i == 0 && len(g.Checks) > 0 && !slices.ContainsFunc(subnets,
			func(s *networks.Subnet) bool { return !s.NoDHCP }) {
			at.add("", "checks need a subnet with DHCP on the first network")
		}
	}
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

func backupPolicies(rd state.Reader, project structs.ProjectID) candidates {
	all := candidates{}
	for p := range backups.PoliciesOf(rd, project) {
		all[p.Name] = []string{p.Name}
	}
	return all
}

// names has the objects that a caller may name in a spec.
type names struct{ flavors, images, networks, securityGroups, keys, volumeTypes candidates }

func (s *Service) readNames(ctx context.Context, caller policy.Caller, rd state.Reader,
	groups []api.GroupSpec) (*names, error) {
	n := &names{candidates{}, candidates{}, candidates{}, candidates{}, candidates{}, candidates{}}
	for f := range instances.Flavors(rd) {
		if compute.SeesFlavor(caller, f) {
			n.flavors.add(string(f.ID), f.Name)
		}
	}
	for k := range instances.Keypairs(rd, caller.UserID) {
		n.keys[k.Name] = []string{k.PublicKey}
	}
	if err := s.readImages(ctx, caller, n.images, groups); err != nil {
		return nil, err
	}
	nets, err := s.Compute.Networks.Networks(ctx, caller)
	if err != nil {
		return nil, err
	}
	for _, net := range nets {
		if !slices.Contains(compute.NetworksNamed(rd, nets, caller.ProjectID, net.Name), net) {
			net.Name = net.ID // a stranger's network must not take a name
		}
		n.networks.add(net.ID, net.Name)
	}
	return n, cmp.Or(s.readSecurityGroups(ctx, caller, rd, n.securityGroups),
		s.readVolumeTypes(ctx, caller, n.volumeTypes, groups))
}

// readImages finds names in the caller's list only, so that a stranger's image cannot take one.
func (s *Service) readImages(ctx context.Context, caller policy.Caller, found candidates,
	groups []api.GroupSpec) error {
	listed, err := s.Compute.Images.List(ctx, caller, "")
	if err != nil {
		return err
	}
	for i := range listed {
		if i.Status == images.ImageActive {
			found.add(string(i.ID), i.Name)
		}
	}
	for _, g := range groups {
		if found[g.Image] != nil || !compute.IsUUID(g.Image) {
			continue
		}
		if i, err := s.Compute.Images.Show(ctx, caller, g.Image); err == nil {
			found[g.Image] = []string{string(i.ID)}
		} else if !structs.IsKind(err, structs.KindNotFound) {
			return err
		}
	}
	return nil
}

func (s *Service) readSecurityGroups(ctx context.Context, caller policy.Caller, rd state.Reader,
	found candidates) error {
	if s.Neutron != nil {
		all, err := s.Compute.SecurityGroups.SecurityGroups(ctx, caller, false)
		for _, g := range all {
			found.add(g.ID, g.Name)
		}
		return err
	}
	found.add(string(networks.DefaultGroupID(caller.ProjectID)), networks.DefaultGroupName) // the first port makes it
	for g := range networks.ProjectSecurityGroups(rd, caller.ProjectID) {
		if !g.Default() {
			found.add(string(g.ID), g.Name)
		}
	}
	own := maps.Clone(found)
	for g := range networks.GroupSharing.To(rd, caller.ProjectID) {
		if own[g.Name] == nil && !networks.GroupSharing.Unsolicited(rd, g, caller.ProjectID) {
			found.add(string(g.ID), g.Name)
		}
		found[string(g.ID)] = []string{string(g.ID)}
	}
	return nil
}

// readVolumeTypes leaves the names to an external Cinder, which checks them when it creates a volume.
func (s *Service) readVolumeTypes(ctx context.Context, caller policy.Caller, found candidates,
	groups []api.GroupSpec) error {
	if s.Volumes != nil {
		types, err := s.Volumes.Types(ctx, caller)
		for _, t := range types {
			found.add(string(t.ID), t.Name)
		}
		return err
	}
	for _, g := range groups {
		for _, v := range g.Volumes {
			found[v.Type] = []string{v.Type}
		}
	}
	return nil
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
	for i := range g.Networks {
		at, net, port, used := in.block("network", i, ""), &spec.Networks[i], &g.Networks[i], jobs.Network{}
		if at.name = in.name; i < len(was.Networks) {
			used = was.Networks[i]
		}
		port.ID = structs.NetworkID(n.networks.find(at, "name", "network", net.Name, string(used.ID)))
		port.FloatingFrom = structs.NetworkID(n.networks.find(at, "floating_ip", "network", net.FloatingIP,
			string(used.FloatingFrom)))
		if !slices.Equal(net.SecurityGroups, []string{networks.DefaultGroupName}) {
			for _, name := range net.SecurityGroups[:min(len(net.SecurityGroups), maxSecurityGroups)] {
				port.SecurityGroups = append(port.SecurityGroups,
					n.securityGroups.find(at, "security_groups", "security group", name, used.SecurityGroups...))
			}
		}
		port.SecurityGroups = sorted(port.SecurityGroups)
	}
	n.resolveBalancers(in, spec, g, was)
	for i := range g.Volumes {
		g.Volumes[i].TypeID = structs.VolumeTypeID(n.volumeTypes.find(in.block("volume", i, g.Volumes[i].Name), "type",
			"volume type", spec.Volumes[i].Type))
	}
}
