package command

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"maps"
	"net/netip"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"time"
)

func init() {
	register(func() *definition {
		c := &instanceSSH{}
		return instanceResource.command(definition{name: "ssh", usage: "[options] ID|NAME [-- ARGUMENT...]", min: 1,
			max: -1, synopsis: "Log in to a guest with ssh", flags: c.flags,
			prose: "Runs ssh with the instance's floating IP, else with its first address. It keeps trying while the " +
				"guest boots. The arguments after -- go to ssh, and the exit code is that of ssh.\n\n" +
				"    kilonova instance ssh web\n    kilonova instance ssh web -- -i ~/.ssh/other uptime",
		}, c.run)
	})
}

type instanceSSH struct {
	user, network string
	attempts      int
	seconds       int
}

func (c *instanceSSH) flags(set *flag.FlagSet) {
	set.StringVar(&c.user, "user", "", "The `LOGIN` in the guest. Default: the image's property os_admin_user, "+
		"else ssh's default")
	set.StringVar(&c.network, "network", "", "Use an address on the `NETWORK` with this name")
	set.IntVar(&c.attempts, "attempts", 120, "`NUMBER` of attempts to connect, a second apart")
	set.IntVar(&c.seconds, "connect-timeout", 10, "`SECONDS` after which an attempt without an answer fails")
}

func (c *instanceSSH) run(ctx context.Context, q *request) error {
	instance, err := q.locate(ctx, instanceResource, q.in, q.args[0])
	if err != nil {
		return err
	}
	if status := instance.text("status"); !isOneOf(status, "ACTIVE|RESCUE|VERIFY_RESIZE|MIGRATING|REBOOT|HARD_REBOOT") {
		return fmt.Errorf("the instance is %s (want a running one)", status)
	}
	// The address of a simulated guest may be that of a real machine. A failed lookup is ignored, because a
	// policy or a proxy may offer only the OpenStack APIs.
	native, err := q.connection.native.Instance(ctx, instance.text("id"))
	if err == nil && native.Simulated {
		return errors.New("the fake driver only simulates this instance, so there is no guest to log in to " +
			"(want an agent with a hypervisor, such as -driver libvirt)")
	}
	address, floating := c.address(instance)
	if !address.IsValid() {
		return errors.New("the instance has no address" + pick(c.network == "", "", " on that network"))
	}
	if !floating {
		q.notef("Trying %s. If it is out of reach, `kilonova floating-ip create -instance %s` adds an address.",
			address,
			instance.text("id"))
	}
	args := []string{"-o", fmt.Sprint("ConnectionAttempts=", max(c.attempts, 1)),
		"-o", fmt.Sprint("ConnectTimeout=", max(c.seconds, 1))}
	if user := cmp.Or(c.user, q.adminUser(ctx, imageOf(instance))); user != "" {
		args = append(args, "-l", user)
	}
	ssh := exec.CommandContext(ctx, "ssh", slices.Concat(args, []string{address.String()}, q.args[1:])...)
	ssh.Stdin, ssh.Stdout, ssh.Stderr = q.In, q.Out, q.Err
	ssh.Cancel = func() error { return ssh.Process.Signal(os.Interrupt) } // lets ssh restore the terminal
	ssh.WaitDelay = time.Second
	err = ssh.Run()
	if exit := new(exec.ExitError); errors.As(err, &exit) && exit.ExitCode() > 0 && ctx.Err() == nil {
		return exitError(exit.ExitCode())
	}
	return err
}

// address returns the first floating IP, else the first IPv4 address, else any.
func (c *instanceSSH) address(instance record) (best netip.Addr, floating bool) {
	var networks map[string][]record
	_ = json.Unmarshal(instance["addresses"], &networks)
	for _, name := range slices.Sorted(maps.Keys(networks)) {
		for _, entry := range networks[name] {
			switch address, err := netip.ParseAddr(entry.text("addr")); {
			case err != nil || c.network != "" && name != c.network:
			case entry.text("OS-EXT-IPS:type") == "floating":
				return address, true
			case !best.IsValid() || best.Is6() && address.Is4():
				best = address
			}
		}
	}
	return best, false
}

// loginName matches what is safe to give to ssh, which may put the name into a shell command. The
// owner of the image chooses it.
var loginName = regexp.MustCompile(`^\w[\w.-]*$`)

// adminUser returns the login that an image names, or "". The image may be gone.
func (c *connection) adminUser(ctx context.Context, id string) string {
	glance, err := c.imageAPI()
	if err != nil || id == "" {
		return ""
	}
	image, _ := imageResource.get(ctx, glance, id)
	return loginName.FindString(image.text("os_admin_user"))
}
