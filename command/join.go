package command

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/command/agent"
	"github.com/kilonova-cloud/kilonova/command/agent/config"
	"github.com/kilonova-cloud/kilonova/command/agent/membership"
	"github.com/kilonova-cloud/kilonova/command/setup"
)

func init() {
	register(func() *definition {
		c := &joinCloud{}
		return &definition{
			group: groupAgent,
			name:  "join", usage: "[options] TOKEN", synopsis: "Add this machine to a cloud", min: 1, max: 1,
			flags: c.flags, run: c.run,
			prose: "Makes this machine a compute host or a server of a cloud, as the token says: it gets a " +
				"certificate, a configuration, firewall rules and a service. Run it as root, with a token of " +
				"`kilonova join-token create`. The TOKEN - is read from stdin, which keeps it out of the " +
				"process list and needs -yes.\n\n" +
				"The command shows its changes and asks first. It can be repeated, and keeps an existing " +
				"configuration. It ends with `kilonova host check`.\n\n" +
				"A Windows machine can only be a compute host. Run the command as an administrator there.",
		}
	})
}

type joinCloud struct{ machineFlags }

func (c *joinCloud) flags(set *flag.FlagSet) {
	c.register(set)
	set.BoolVar(&c.Client, "client", false, "With a token for servers: also run instances")
	set.StringVar(&c.Driver, "driver", "", "`NAME` of the driver. Default: libvirt, and hyperv on Windows")
	c.Mappings = map[string]string{}
	set.Func("bridge-mapping", "`PHYSICAL=BRIDGE`: a physical network, and the existing bridge or virtual switch "+
		"that leads to it. May be given several times", func(text string) error {
		physical, bridge, _ := strings.Cut(text, "=")
		if physical == "" || bridge == "" || c.Mappings[physical] != "" {
			return errors.New("want PHYSICAL=BRIDGE, once for each physical network")
		}
		c.Mappings[physical] = bridge
		return nil
	})
}

// joinTimeout limits the attempts to reach a server.
const joinTimeout = 30 * time.Second

func (c *joinCloud) run(ctx context.Context, s *session, args []string) error {
	c.Token = args[0]
	if c.Token == "-" {
		text, err := io.ReadAll(io.LimitReader(s.In, 1<<16))
		if err != nil {
			return err
		}
		c.Token = string(text)
	}
	token, err := membership.ParseToken(c.Token)
	if err != nil {
		return usagef("%v", err)
	}
	if c.Server = token.Server; c.Server && runtime.GOOS == "windows" {
		return errors.New("the token is for servers, and " + config.NoServerOnWindows)
	}
	if !token.Server && !c.given("client") {
		c.Client = true
	}
	if !c.Client && (!c.Server || c.Bridge != "") {
		return usagef("a token for compute hosts and -bridge need -client")
	}
	if !c.Client && (c.Driver != "" || len(c.Mappings) > 0) {
		return usagef("-driver and -bridge-mapping need -client")
	}
	if c.Bridge != "" && c.Mappings[config.PublicNetwork] != "" {
		return usagef("-bridge conflicts with -bridge-mapping %s= (want one of them)", config.PublicNetwork)
	}
	m, steps, err := c.prepare(ctx, s)
	if err != nil {
		return err
	}
	switch dir := membership.Dir(m.DataDir); {
	case dir.HasOtherCA(token):
		return fmt.Errorf("this machine belongs to another cloud (want the agent stopped, and %s and %s "+
			"moved away)", m.DataDir, setup.AgentFile)
	case dir.HasCA() && m.Server.Enabled != token.Server:
		return fmt.Errorf("this machine is already in the token's cloud, as %s (want `kilonova join` run on a new "+
			"machine)", pick(m.Server.Enabled, "a server", "a compute host"))
	case dir.HasCA() && token.HostID != "" && setup.Configured():
		return fmt.Errorf("this machine has a certificate (to replace it, stop the agent, remove %s, and repeat "+
			"this command)", filepath.Join(m.DataDir, "pki"))
	case m.Server.Enabled != token.Server:
		return fmt.Errorf("the token is for %s, unlike the configuration in %s (want a token of the other kind)",
			pick(token.Server, "servers", "compute hosts"), setup.Dir)
	case !dir.HasCA(): // first, so that a token that is refused leaves no configuration behind
		steps = slices.Insert(steps, 0, setup.Step{
			Text: fmt.Sprintf("join the cloud at %s, with the data in %s", joined(token.Servers), m.DataDir),
			Do: func(ctx context.Context) error {
				ctx, cancel := context.WithTimeout(ctx, joinTimeout)
				defer cancel()
				return agent.Join(ctx, m.Config)
			}})
	}
	steps = m.Start(ctx, steps, m.Listens)
	if err := c.apply(ctx, s, steps); err != nil || c.dryRun {
		return err
	}
	if err := s.checkMachine(ctx, m.Config); err != nil {
		return err
	}
	fmt.Fprintf(s.Out, "\n%s has joined. Where you created the token:\n\n", m.Name)
	if m.Server.Enabled {
		fmt.Fprintf(s.Out, "  kilonova operator raft list-peers\n  kilonova join-token revoke %s\n", token.ID)
	}
	if m.Client.Enabled {
		fmt.Fprintf(s.Out, "  kilonova host status %s\n  kilonova operator selftest -host %[1]s\n", m.Name)
	}
	return nil
}
