package command

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/gophercloud/gophercloud/v2"
	"github.com/gophercloud/gophercloud/v2/openstack/compute/v2/keypairs"
	"github.com/gophercloud/gophercloud/v2/openstack/compute/v2/servers"
	"github.com/gophercloud/gophercloud/v2/openstack/networking/v2/networks"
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
				"the build.",
		}
	})
}

type instanceRun struct {
	flavor, image, key, zone, userData string
	onPartition                        string
	networks, groups                   texts
	metadata                           keyValues
	configDrive, detach, dryRun        bool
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
	set.StringVar(&c.key, "key", "", "`NAME` of the key pair for the guest")
	set.Var(&c.groups, "security-group", "Name or id of a security `GROUP`. May be given several times. Default: "+
		"default")
	set.StringVar(&c.userData, "user-data", "", "`FILE` with user data for the guest; - is stdin")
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
	if c.flavor == "" || c.image == "" {
		return nil, nil, nil, usagef(
			"missing -flavor or -image; `kilonova flavor list` and `kilonova image list` list them")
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
	connection, compute, options, err := c.prepare(ctx, s, args[0])
	if err != nil {
		return err
	}
	if c.dryRun {
		request := planRequest(options, c.key)
		if c.onPartition != "" {
			request.Hints = map[string]any{"on_partition": c.onPartition}
		}
		return nameNetworkFlag(s.plan(ctx, connection.native, request))
	}
	var hints servers.SchedulerHintOptsBuilder
	if c.onPartition != "" {
		hints = servers.SchedulerHintOpts{AdditionalProperties: map[string]any{"on_partition": c.onPartition}}
	}
	created, err := servers.Create(ctx, compute, keypairs.CreateOptsExt{CreateOptsBuilder: options, KeyName: c.key},
		hints).Extract()
	if err != nil {
		return nameNetworkFlag(friendly(err))
	}
	return s.finish(ctx, connection, compute, created.ID, goal{"build", "ACTIVE"}, c.detach)
}

// nameNetworkFlag replaces the error of Nova for a project with several networks.
func nameNetworkFlag(err error) error {
	if err != nil && strings.Contains(err.Error(), "Multiple possible networks") {
		return errors.New("the project has several networks (want -network; `kilonova network list` lists them)")
	}
	return err
}

func (c *instanceRun) options(ctx context.Context, s *session, connection *connection,
	compute *gophercloud.ServiceClient, name string) (*servers.CreateOpts, error) {
	flavor, err := findFlavor(ctx, compute, c.flavor)
	if err != nil {
		return nil, err
	}
	glance, err := connection.image()
	if err != nil {
		return nil, err
	}
	image, err := findActiveImage(ctx, glance, c.image)
	if err != nil {
		return nil, err
	}
	userData, err := c.readUserData(s.In)
	if err != nil {
		return nil, err
	}
	networks, err := c.chooseNetworks(ctx, s, connection)
	if err != nil {
		return nil, err
	}
	options := servers.CreateOpts{Name: name, FlavorRef: flavor.ID, ImageRef: image.ID, AvailabilityZone: c.zone,
		UserData: userData, Networks: networks, SecurityGroups: c.groups}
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

func (c *instanceRun) readUserData(stdin io.Reader) ([]byte, error) {
	switch c.userData {
	case "":
		return nil, nil
	case "-":
		return io.ReadAll(stdin)
	}
	text, err := os.ReadFile(c.userData)
	if err != nil {
		return nil, fmt.Errorf("-user-data: %w", err)
	}
	return text, nil
}

// finish waits until the instance has reached the goal, unless detach is set, and prints the
// instance.
func (s *session) finish(ctx context.Context, c *connection, compute *gophercloud.ServiceClient, id string, g goal,
	detach bool) error {
	var server *servers.Server
	var err error
	if detach {
		server, err = servers.Get(ctx, compute, id).Extract()
		err = friendly(err)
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
		_, _ = fmt.Fprintf(w, "%s  %s  %s\n", view.ID, view.Name, view.state())
	})
}
