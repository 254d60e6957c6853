package command

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"runtime"
	"slices"

	"github.com/kilonova-cloud/kilonova/command/agent"
	"github.com/kilonova-cloud/kilonova/command/agent/config"
	"github.com/kilonova-cloud/kilonova/command/setup"
	"github.com/kilonova-cloud/kilonova/internal/secretfile"
)

func init() {
	register(func() *definition {
		c := &initCloud{}
		return &definition{
			group: groupAgent,
			name:  "init", usage: "[options]", synopsis: "Make this machine a cloud of one node",
			flags: c.flags, run: c.run,
			prose: "Makes this machine the server and compute host of a new cloud: configuration, firewall rules, " +
				"service, administrator, clouds.yaml, flavors, and the networks private and public. Run it as " +
				"root.\n\n" +
				"Instances reach the outside with the address of this machine (NAT), and their floating IPs " +
				"are on a network inside it. With -bridge, they are on the machine's own network instead:\n\n" +
				"    sudo kilonova init -bridge br0 -pool 192.168.1.200-192.168.1.249\n\n" +
				"The command shows its changes and asks first. It can be repeated, and keeps an existing " +
				"configuration. It ends with `kilonova host check` and the next commands.",
		}
	})
}

type initCloud struct {
	machineFlags
	cidr, gateway, pool, private string
}

func (c *initCloud) flags(set *flag.FlagSet) {
	c.register(set)
	set.BoolVar(&c.Client, "client", true, "Run instances on this machine. With -client=false it is only a server, "+
		"and the cloud gets no network public")
	set.StringVar(&c.NAT, "nat", config.DefaultNATAddress, "Without -bridge: this machine's `ADDRESS/LENGTH` in "+
		"the network public")
	set.StringVar(&c.pool, "pool", "", "With -bridge: free addresses of its network, `FIRST-LAST`, for routers "+
		"and floating IPs; required")
	set.StringVar(&c.cidr, "cidr", "", "With -bridge: the `PREFIX` of its network. Default: that of the bridge's "+
		"address")
	set.StringVar(&c.gateway, "gateway", "", "With -bridge: `ADDRESS` of its network's router. Default: this "+
		"machine's gateway there")
	set.StringVar(&c.private, "private", "10.24.0.0/16", "`PREFIX` of the network private")
}

func (c *initCloud) run(ctx context.Context, s *session, _ []string) error {
	if runtime.GOOS == "windows" {
		return errors.New(config.NoServerOnWindows)
	}
	c.Server = true
	for _, name := range []string{"bridge", "nat", "pool", "cidr", "gateway"} {
		if !c.Client && c.given(name) {
			return usagef("-%s conflicts with -client=false", name)
		}
	}
	if c.Bridge != "" && c.given("nat") {
		return usagef("-nat conflicts with -bridge (want one way out)")
	}
	if c.Bridge != "" {
		c.NAT = ""
	}
	if p, err := netip.ParsePrefix(c.private); err != nil || p != p.Masked() || !p.Addr().Is4() || p.Bits() > 29 {
		return usagef("invalid -private %q (want an IPv4 prefix, for example 10.1.0.0/24)", c.private)
	}
	m, steps, err := c.prepare(ctx, s)
	if err != nil {
		return err
	}
	if !m.Server.Enabled {
		return fmt.Errorf("the configuration in %s makes this machine a compute host of another cloud (want a "+
			"machine without one)", setup.Dir)
	}
	cloud := &firstCloud{s: s, conf: m.Config}
	fill, err := c.cloudSteps(ctx, cloud)
	if err != nil {
		return err
	}
	steps = slices.Concat(m.Start(ctx, steps, cloud.healthy), fill)
	if err := c.apply(ctx, s, steps); errors.Is(err, errOtherAdmin) {
		s.notef("The cloud has an administrator, whose password is not in %s, so its flavors and networks "+
			"stay as they are. To get that file anew, write the password into %s, and repeat this command.",
			machineClouds, stagedPassword)
		return s.checkMachine(ctx, m.Config)
	} else if err != nil || c.dryRun {
		return err
	}
	if err := s.checkMachine(ctx, m.Config); err != nil {
		return err
	}
	if err := cloud.awaitHost(ctx); err != nil {
		return err
	}
	sayNext(s, m.Config)
	return nil
}

// cloudSteps returns the steps that fill the cloud. What an operator deletes after the first complete
// run stays deleted.
func (c *initCloud) cloudSteps(ctx context.Context, cloud *firstCloud) (steps []setup.Step, err error) {
	if cloud.healthy(ctx) == nil {
		cloud.useClouds(ctx)
	}
	if cloud.admin == nil {
		steps = append(steps, setup.Step{Text: "create the user admin, or log in as it, and write " + machineClouds,
			Do: cloud.createAdmin})
	}
	filled := filepath.Join(cloud.conf.DataDir, "initialized")
	if _, err := os.Stat(filled); err == nil {
		if c.given("private") || c.pool+c.cidr+c.gateway != "" {
			cloud.s.notef("The cloud has its networks, and they stay as they are.")
		}
		return steps, nil
	}
	networks, err := c.networkSteps(ctx, cloud)
	if err != nil {
		return nil, err
	}
	direct := setup.Step{Text: "create the volume type direct", Do: cloud.createDirectType}
	// The flavors come last, because their step is never left out.
	return append(append(steps, networks...), direct, setup.Step{Text: "create the flavors m1.tiny to m1.large",
		Do: func(ctx context.Context) error {
			if err := cloud.createFlavors(ctx); err != nil {
				return err
			}
			return secretfile.Write(filled, nil)
		}}), nil
}

func sayNext(s *session, conf *config.Config) {
	fmt.Fprintf(s.Out, "\nThe cloud is at %s. ", apiURL(conf, conf.HTTP.Advertise))
	if conf.Client.Enabled {
		fmt.Fprintf(s.Out, "Boot Debian and log in (ssh-keygen -t ed25519 makes a key):\n\n%s\n", agent.FirstInstance())
	}
	if agent.HasDashboard(&conf.Server) {
		fmt.Fprintf(s.Out, "The dashboard is at %s/ui. For a link that logs in:\n\n  kilonova ui\n\n",
			apiURL(conf, conf.HTTP.Advertise))
	}
	if backup := &conf.Server.Backup; backup.Local && backup.DefaultTarget == "" {
		local := conf.LocalBackupTarget()
		fmt.Fprintf(s.Out, "'kilonova backup create' writes to %s. That is not off-site: these backups are lost\n"+
			"with this machine. Their passphrase is in %s.\n\n", local.Dir, local.PassphraseFile)
	}
	fmt.Fprintf(s.Out, `To prove that guests, networks and volumes work on each host, once the cloud has an image:

  kilonova operator selftest

To add a compute host, run 'sudo kilonova join TOKEN' there, with the token of:

  kilonova join-token create

For the openstack client and other tools:

  export OS_CLIENT_CONFIG_FILE=%s OS_CLOUD=%s
`, machineClouds, agent.AdminCloud)
}
