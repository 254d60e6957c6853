package command

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/gophercloud/gophercloud/v2"
	"github.com/gophercloud/gophercloud/v2/openstack/compute/v2/keypairs"
	"github.com/gophercloud/gophercloud/v2/openstack/compute/v2/servers"
	"github.com/gophercloud/gophercloud/v2/openstack/networking/v2/networks"

	"github.com/kilonova-cloud/kilonova/api/cloud"
)

func init() {
	registerParent(groupUse, "instance", "Run and manage instances",
		"Runs and manages virtual machines. The OpenStack APIs call an instance a server.")
	register(func() *definition {
		c := &instanceRun{metadata: keyValues{}}
		return &definition{
			name: "instance run", usage: "-flavor=FLAVOR -image=IMAGE [options] NAME",
			synopsis: "Create and start an instance", agent: true, output: true, min: 1, max: 1,
			flags: c.flags, run: c.run,
			prose: "Creates an instance and waits until it is ACTIVE. It shows the steps on the way, and fails " +
				"with the reason if the instance cannot be built. An interrupt ends only the waiting, not " +
				"the build. With -region any, it takes the cloud's region if that has room, and else another one." +
				"\n\nTo install a system from an ISO image, give -cdrom and -root-volume instead of -image.",
		}
	})
}

type instanceRun struct {
	flavor, image, key, zone    string
	userData                    userDataFlag
	serverGroup, volume         string
	rootGiB, count              int
	onPartition                 string
	networks, groups, trusted   texts
	tags, cdroms                texts
	metadata                    keyValues
	configDrive, detach, dryRun bool
}

// placementFlags are the flags that `placement explain` has, too.
func (c *instanceRun) placementFlags(set *flag.FlagSet) {
	set.StringVar(&c.flavor, "flavor", "", "Name or id of the `FLAVOR`; required")
	set.StringVar(&c.image, "image", "", "Name or id of the `IMAGE`; required")
	set.StringVar(&c.zone, "zone", "", "`NAME` of the availability zone")
	set.Var(&c.networks, "network", "Name or id of a `NETWORK`; none for no network. May be given several times. "+
		"Default: the only network of the project")
}

func (c *instanceRun) flags(set *flag.FlagSet) {
	c.placementFlags(set)
	set.IntVar(&c.count, "count", 1, "Create `N` instances, all or none, named NAME-1 to NAME-N")
	set.Var(&c.tags, "tag", "`TAG` of the instance. May be given several times")
	set.StringVar(&c.key, "key", "", "`NAME` of the key pair for the guest")
	set.Var(&c.groups, "security-group", "Name or id of a security `GROUP`. May be given several times. Default: "+
		"default")
	c.userData.register(set)
	set.StringVar(&c.serverGroup, "server-group", "", "Name or id of the server `GROUP` to join")
	set.IntVar(&c.rootGiB, "root-volume", 0, "Put the root disk on a new volume of this size in `GIB`, which outlives "+
		"the instance. With -cdrom instead of -image it is blank")
	set.Var(&c.cdroms, "cdrom", "Add a CD drive with this ISO `IMAGE`. It boots if the root disk does not. May be "+
		"given several times")
	set.StringVar(&c.volume, "volume", "", "Boot from this `VOLUME` instead of -image")
	set.Var(&c.trusted, "trusted-certificate", "Demand a signature of the image by this `CERTIFICATE`, or by one "+
		"that it has issued. May be given several times")
	set.Var(c.metadata, "meta", "Metadata, `KEY=VALUE`. May be given several times")
	set.StringVar(&c.onPartition, "on-partition", "", "`POLICY` when the host is cut off: keep the guest running, "+
		"or stop it and rebuild it from its image on another host. Default: that of the flavor, image or cluster")
	set.BoolVar(&c.configDrive, "config-drive", false, "Attach a config drive")
	set.BoolVar(&c.detach, "detach", false, "Do not wait for the build")
	set.BoolVar(&c.dryRun, "dry-run", false, "Create nothing: show whether a host would take the instance, and "+
		"which filters refuse the others. The exit code is 1 if none would")
}

// prepare checks the flags, connects, and returns the request for the Compute API.
func (c *instanceRun) prepare(ctx context.Context, s *session,
	name string) (*connection, *gophercloud.ServiceClient, *servers.CreateOpts, error) {
	if err := c.checkDisks(); err != nil {
		return nil, nil, nil, err
	}
	for _, word := range []string{"none", "auto"} {
		if len(c.networks) > 1 && slices.Contains(c.networks, word) {
			return nil, nil, nil, usagef("-network %s conflicts with another -network", word)
		}
	}
	connection, err := s.connect(ctx)
	if err != nil {
		return nil, nil, nil, err
	}
	compute, err := connection.compute()
	if err != nil {
		return nil, nil, nil, err
	}
	options, err := c.options(ctx, s, connection, compute, name)
	return connection, compute, options, err
}

func (c *instanceRun) run(ctx context.Context, s *session, args []string) error {
	if c.count < 1 {
		return usagef("invalid -count %d (want at least 1)", c.count)
	}
	anywhere := ""
	if s.general.region == "any" {
		anywhere, s.general.region = s.general.region, ""
		if c.dryRun {
			return usagef("-dry-run conflicts with -region any (want the name of a region)")
		}
	}
	connection, compute, options, err := c.prepare(ctx, s, args[0])
	if err != nil {
		return err
	}
	group, err := connection.idOf(ctx, serverGroupResource, c.serverGroup)
	if err != nil {
		return err
	}
	var hints servers.SchedulerHintOptsBuilder
	request := planRequest(options, c.key)
	if all := given(object{"on_partition": c.onPartition, "group": group, "region": anywhere}); len(all) > 0 {
		request.Hints, hints = all, servers.SchedulerHintOpts{AdditionalProperties: all}
	}
	if c.count > 1 {
		request.Count, options.Min, options.Max = c.count, c.count, c.count
	}
	if c.dryRun {
		return nameFlags(s.plan(ctx, connection.native, request))
	}
	body := trusting{CreateOptsBuilder: keypairs.CreateOptsExt{CreateOptsBuilder: options, KeyName: c.key}}
	for _, name := range c.trusted {
		id, err := connection.idOf(ctx, certificateResource, name)
		if err != nil {
			return err
		}
		body.ids = append(body.ids, id)
	}
	if c.count > 1 {
		return s.runMany(ctx, connection, compute, body, hints, c.detach)
	}
	created, err := s.createInstances(ctx, connection, compute, body, hints).Extract()
	if err != nil {
		return nameFlags(cloud.Explain(err))
	}
	return s.finish(ctx, connection, compute, created.ID, goal{"build", "ACTIVE"}, c.detach)
}

// createInstances sends the request. If the cloud has chosen a region, the connection follows the events there.
func (s *session) createInstances(ctx context.Context, c *connection, compute *gophercloud.ServiceClient,
	body servers.CreateOptsBuilder, hints servers.SchedulerHintOptsBuilder) servers.CreateResult {
	result := servers.Create(ctx, compute, body, hints)
	if region := result.Header.Get("X-Kilonova-Region"); region != "" {
		s.notef("Region: %s", printable(region))
		c.native = c.native.In(region)
	}
	return result
}

// nameFlags says in the errors of Nova what to do with the command line.
func nameFlags(err error) error {
	if err != nil && strings.Contains(err.Error(), "Multiple possible networks") {
		return errors.New("the project has several networks (want -network; `kilonova network list` lists them)")
	}
	if err != nil && strings.Contains(err.Error(), "Invalid key_name") {
		return fmt.Errorf("%w (want the name of a key pair; `kilonova keypair create NAME FILE` stores one)", err)
	}
	return err
}

func (c *instanceRun) options(ctx context.Context, s *session, connection *connection,
	compute *gophercloud.ServiceClient, name string) (*servers.CreateOpts, error) {
	flavor, err := findFlavor(ctx, compute, c.flavor)
	if err != nil {
		return nil, err
	}
	image, devices, err := c.disks(ctx, s, connection)
	if err != nil {
		return nil, err
	}
	userData, err := c.userData.encoded(s)
	if err != nil {
		return nil, err
	}
	networks, err := c.chooseNetworks(ctx, s, connection)
	if err != nil {
		return nil, err
	}
	options := servers.CreateOpts{Name: name, FlavorRef: flavor.ID, ImageRef: image, AvailabilityZone: c.zone,
		Networks: networks, BlockDevice: devices, Tags: c.tags}
	if userData != "" {
		options.UserData = []byte(userData) // the SDK encodes only what is not base64 yet
	}
	for _, group := range c.groups {
		if idPrefix.MatchString(group) { // the Compute API takes names and whole ids
			if group, err = connection.idOf(ctx, securityGroupResource, group); err != nil {
				return nil, err
			}
		}
		options.SecurityGroups = append(options.SecurityGroups, group)
	}
	if len(c.metadata) > 0 {
		options.Metadata = c.metadata
	}
	if c.configDrive {
		options.ConfigDrive = &c.configDrive
	}
	return &options, nil
}

// chooseNetworks returns the networks for the Compute API: a list, "auto" or "none".
func (c *instanceRun) chooseNetworks(ctx context.Context, s *session, connection *connection) (any, error) {
	if len(c.networks) == 1 && (c.networks[0] == "auto" || c.networks[0] == "none") {
		return c.networks[0], nil
	}
	n, err := connection.network()
	if err != nil {
		return nil, err
	}
	if len(c.networks) == 0 {
		return n.defaultNetworks(ctx, s)
	}
	var list []servers.Network
	for _, asked := range c.networks {
		network, err := n.findNetwork(ctx, asked)
		if err != nil {
			return nil, err
		}
		list = append(list, servers.Network{UUID: network.ID})
	}
	return list, nil
}

// defaultNetworks returns "auto", or "none" for a project without a network: the Compute API
// refuses "auto" there.
func (n *networkClient) defaultNetworks(ctx context.Context, s *session) (string, error) {
	all, err := n.networks(ctx, networks.ListOpts{})
	if err != nil {
		return "", err
	}
	if slices.ContainsFunc(all, func(r networkRecord) bool { return !r.External }) {
		return "auto", nil
	}
	s.notef("The project has no network, so the instance gets none. `kilonova network create` creates one.")
	return "none", nil
}

// finish waits until the instance has reached the goal, unless detach is set, and prints the
// instance.
func (s *session) finish(ctx context.Context, c *connection, compute *gophercloud.ServiceClient, id string, g goal,
	detach bool) error {
	var server *servers.Server
	var err error
	if detach {
		server, err = servers.Get(ctx, compute, id).Extract()
		err = cloud.Explain(err)
	} else {
		server, err = s.wait(ctx, c, compute, id, g)
	}
	switch {
	case err != nil:
		return fmt.Errorf("%s of instance %s: %w", g.doing, id, err)
	case server == nil:
		return nil
	}
	view := viewInstance(server)
	return s.print(view, func(w io.Writer) {
		_, _ = fmt.Fprintf(w, "%s  %s  %s\n", view.ID, printable(view.Name), view.state())
	})
}
