package command

import (
	"bufio"
	"context"
	"errors"
	"flag"
	"fmt"
	"net"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"

	"github.com/kilonova-cloud/kilonova/command/agent"
	"github.com/kilonova-cloud/kilonova/command/agent/config"
	"github.com/kilonova-cloud/kilonova/command/agent/firewall"
	"github.com/kilonova-cloud/kilonova/command/setup"
	"github.com/kilonova-cloud/kilonova/drivers/libvirt"
)

// machineFlags are the flags that init and join share.
type machineFlags struct {
	setup.Settings
	split       bool
	yes, dryRun bool
	set         *flag.FlagSet
}

func (f *machineFlags) register(set *flag.FlagSet) {
	set.StringVar(&f.Name, "name", "", "`NAME` of the agent. Default: the machine's host name")
	set.StringVar(&f.Bind, "bind", "", "IP `ADDRESS` to listen on. Default: all")
	set.StringVar(&f.Region, "region", "", "`NAME` of the cluster's region. Default: RegionOne")
	set.StringVar(&f.Zone, "zone", "", "`NAME` of the availability zone of this host")
	set.StringVar(&f.Bridge, "bridge", "", "Existing `BRIDGE` of this machine that leads to the network public; on "+
		"Windows a virtual switch")
	set.BoolVar(&f.Migrates, "live-migration", true,
		"Set up the certificates for live migration with libvirt")
	set.BoolVar(&f.split, "split", true, "On a machine with both roles, run the server as the user kilonova, in a "+
		"unit of its own. With -split=false one process of root has both")
	f.registerConsent(set)
}

func (f *machineFlags) registerConsent(set *flag.FlagSet) {
	f.set = set
	set.BoolVar(&f.yes, "yes", false, "Do not ask before the changes")
	set.BoolVar(&f.dryRun, "dry-run", false, "Only show the changes")
}

func (f *machineFlags) given(name string) bool { return flagGiven(f.set, name) }

// prepare returns the configuration of the machine, and the steps that come before the agent starts.
func (f *machineFlags) prepare(ctx context.Context, s *session) (*setup.Machine, []setup.Step, error) {
	if err := setup.Supported(); err != nil {
		return nil, nil, err
	}
	// The service does not have these variables, and they could lead to another cloud.
	for _, variable := range os.Environ() {
		if name, _, _ := strings.Cut(variable, "="); strings.HasPrefix(name, "OS_") ||
			strings.HasPrefix(name, "KILONOVA_") {
			_ = os.Unsetenv(name)
		}
	}
	for _, bridge := range f.Bridges() { // on Windows, the driver reports a missing switch
		if _, err := os.Stat("/sys/class/net/" + bridge + "/bridge"); err != nil && runtime.GOOS == "linux" {
			return nil, nil, usagef("invalid -bridge%s %q (want a bridge that contains the machine's network card; "+
				"`ip link show type bridge` lists them)", pick(bridge == f.Bridge, "", "-mapping"), bridge)
		}
	}
	if f.Bind != "" {
		l, err := net.Listen("tcp", net.JoinHostPort(f.Bind, "0"))
		if err != nil {
			return nil, nil, usagef("invalid -bind %q (want an IP address of this machine)", f.Bind)
		}
		_ = l.Close()
	}
	m, configure, err := setup.Configure(f.Settings)
	if err != nil {
		return nil, nil, err
	}
	if err := f.agreeWith(m.Config); err != nil {
		return nil, nil, err
	}
	files, err := setup.Files(s.Err)
	if err != nil {
		return nil, nil, err
	}
	steps := slices.Concat(files, configure)
	if start := libvirt.StartCommands(); start != "" && agent.UsesLibvirt(m.Config) {
		steps = append(steps, setup.Shell("start libvirt's services, also at each boot", start))
	}
	needs := firewall.NeedsOf(m.Config)
	needs.Packaged = true
	if commands := firewall.Commands(ctx, needs); len(commands) > 0 {
		steps = append(steps, setup.Shell("change the firewall", commands...))
	}
	return m, append(steps, m.Split(f.split, s.Err)...), nil
}

// checkMachine prints the results of `kilonova host check`, and fails as it does.
func (s *session) checkMachine(ctx context.Context, conf *config.Config) error {
	s.notef("\nChecking the machine:")
	err := s.printChecks(ctx, conf)
	if errors.As(err, new(exitError)) {
		return errors.New("the agent runs, but the machine lacks something (want each FAILED check above mended, " +
			"and then this command again)")
	}
	return err
}

// agreeWith fails if a flag would be without effect, because a configuration file says otherwise.
func (f *machineFlags) agreeWith(c *config.Config) error {
	conflict := func(flag, setting, value string) error {
		return fmt.Errorf("-%s conflicts with the configuration, in which %s is %q (want the flag left out, or "+
			"%s changed and the agent restarted)", flag, setting, value, setup.AgentFile)
	}
	for physical, bridge := range f.Mappings {
		if value := c.Client.Network.BridgeMappings[physical]; value != bridge {
			return conflict("bridge-mapping", "client.network.bridge_mappings."+physical, value)
		}
	}
	if dir := c.Client.MigrationPKIDir; f.given("live-migration") && f.Migrates != (dir != "") {
		return conflict("live-migration", "client.migration_pki_dir", dir)
	}
	for _, s := range []struct{ flag, setting, value string }{
		{"name", "name", c.Name}, {"bind", "bind_addr", c.BindAddr}, {"region", "region", c.Region},
		{"zone", "zone", c.Zone}, {"client", "client.enabled", strconv.FormatBool(c.Client.Enabled)},
		{"driver", "client.drivers", strings.Join(c.Client.Drivers, ", ")},
		{"nat", "client.network.nat_address", c.Client.Network.NATAddress},
		{"bridge", "client.network.bridge_mappings.public", c.Client.Network.BridgeMappings[config.PublicNetwork]},
	} {
		if f.given(s.flag) && f.set.Lookup(s.flag).Value.String() != s.value {
			return conflict(s.flag, s.setting, s.value)
		}
	}
	return nil
}

// apply shows the steps, asks for consent, and takes them. It does nothing after showing them for
// -dry-run.
func (f *machineFlags) apply(ctx context.Context, s *session, steps []setup.Step) error {
	if len(steps) == 0 {
		_, err := fmt.Fprintln(s.Out, "Nothing needs to change.")
		return err
	}
	fmt.Fprint(s.Out, "The changes on this machine:\n\n")
	for i, step := range steps {
		fmt.Fprintf(s.Out, "%2d. %s\n", i+1, step.Text)
		if step.Detail != "" {
			fmt.Fprintln(s.Out, indent(indent(indent(step.Detail))))
		}
	}
	if f.dryRun {
		return nil
	}
	fmt.Fprintln(s.Out)
	if !f.yes {
		if err := s.confirm(ctx); err != nil {
			return err
		}
	}
	for i, step := range steps {
		s.notef("[%d/%d] %s", i+1, len(steps), step.Text)
		if err := step.Do(ctx); err != nil {
			return fmt.Errorf("cannot %s: %w\nRepeat the command to continue", step.Text, err)
		}
	}
	return nil
}

func (s *session) confirm(ctx context.Context) error {
	fmt.Fprint(s.Err, "Make these changes? [y/N] ")
	answer := make(chan string, 1)
	go func() {
		line, _ := bufio.NewReader(s.In).ReadString('\n')
		answer <- strings.ToLower(strings.TrimSpace(line))
	}()
	select {
	case text := <-answer:
		if text != "y" && text != "yes" {
			return errors.New("nothing was changed (want the answer y, or -yes)")
		}
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
