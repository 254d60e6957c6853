package command

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"maps"
	"net/netip"
	"net/url"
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
			prose: "Runs ssh with the instance's floating IP, else with its first address. If that is out of reach, " +
				"and you name no port or proxy, it connects through the API. It keeps trying while the guest boots. " +
				"The arguments after -- go to ssh, and the exit code is that of ssh.\n\n" +
				"    kilonova instance ssh web\n    kilonova instance ssh web -- -i ~/.ssh/other uptime",
		}, c.run)
	})
}

type instanceSSH struct {
	user, network string
	attempts      int
	seconds       int
	tunnel        bool
	own           []string // arguments for ssh, from the flags
	// prefersTunnel does not try a fixed address, which may be that of another machine here.
	prefersTunnel bool
}

func (c *instanceSSH) flags(set *flag.FlagSet) {
	set.StringVar(&c.user, "user", "", "The `LOGIN` in the guest. Default: the image's property os_admin_user, "+
		"else ssh's default")
	set.StringVar(&c.network, "network", "", "Use an address on the `NETWORK` with this name")
	set.BoolVar(&c.tunnel, "tunnel", false, "Connect through the API, without trying the guest's address")
	set.IntVar(&c.attempts, "attempts", 120, "`NUMBER` of attempts to connect, a second apart")
	set.IntVar(&c.seconds, "connect-timeout", 10, "`SECONDS` after which an attempt without an answer fails")
	for name, text := range map[string]string{"i": "`FILE` with the private key",
		"o": "An option of ssh, `NAME=VALUE`. May be given several times"} {
		set.Func(name, text, func(value string) error {
			c.own = append(c.own, "-"+name, value)
			return nil
		})
	}
}

func (c *instanceSSH) run(ctx context.Context, q *request) error {
	options, address, err := c.prepare(ctx, q.session, q.connection, q.args[0], q.args[1:])
	if err != nil {
		return err
	}
	return runSSH(ctx, q.session, q.connection, "ssh", slices.Concat(options, []string{address.String()}, q.args[1:]))
}

// prepare returns the options and the address with which ssh or scp reach an instance. more has the user's
// arguments for ssh beside the flags.
func (c *instanceSSH) prepare(ctx context.Context, s *session, q *connection, name string,
	more []string) (options []string, address netip.Addr, err error) {
	in, err := q.computeAPI()
	if err != nil {
		return nil, address, err
	}
	instance, err := q.locate(ctx, instanceResource, in, name)
	if err != nil {
		return nil, address, err
	}
	if status := instance.text("status"); !isOneOf(status, "ACTIVE|RESCUE|VERIFY_RESIZE|MIGRATING|REBOOT|HARD_REBOOT") {
		return nil, address, fmt.Errorf("the instance is %s (want a running one)", status)
	}
	// The address of a simulated guest may be that of a real machine. A failed lookup is ignored, because a
	// policy or a proxy may offer only the OpenStack APIs.
	native, err := q.native.Instance(ctx, instance.text("id"))
	if err == nil && native.Simulated {
		return nil, address, errors.New("the fake driver only simulates this instance, so there is no guest to " +
			"log in to: use an agent with a hypervisor, such as -driver libvirt")
	}
	address, floating := c.address(instance)
	if !address.IsValid() {
		return nil, address, errors.New("the instance has no address" + pick(c.network == "", "", " on that network"))
	}
	options = slices.Clone(c.own) // ssh takes the first value of an option
	set := func(name string, value any) { options = append(options, "-o", fmt.Sprint(name, "=", value)) }
	config := readSSHConfig(ctx, address, slices.Concat(c.own, more))
	checking, tunnel := config["stricthostkeychecking"], c.tunnel
	offered := native.SSHTunnel && c.network == "" && checking != "true"
	switch {
	case tunnel || !config.isPlain(address):
	case c.prefersTunnel && offered && !floating:
		tunnel = true
	case reachable(ctx, s, address):
	case offered && tunnelWorks(ctx, q, instance.text("id")):
		tunnel = true
	default:
		s.notef("Waiting for %s.%s", address, pick(floating, "", " If it is out of reach, `kilonova floating-ip "+
			"create -instance "+instance.text("id")+"` adds an address. -tunnel connects through the API, or says "+
			"why it cannot."))
	}
	if tunnel {
		proxy, err := c.proxyCommand(s, instance.text("id"))
		if err != nil {
			return nil, address, err
		}
		set("ProxyCommand", proxy)
	} else {
		set("ConnectionAttempts", max(c.attempts, 1))
		set("ConnectTimeout", max(c.seconds, 1))
	}
	// An address outlives its instance, and a rebuild makes new host keys. One that the user knows is checked as ever.
	if config["hostkeyalias"] == "" && (tunnel || !config.knows(ctx, address)) {
		launch := sha256.Sum256([]byte(instance.text("OS-SRV-USG:launched_at")))
		set("HostKeyAlias", fmt.Sprintf("kilonova-%s-%.4x", url.PathEscape(instance.text("id")), launch))
	}
	if tunnel && checking == "ask" { // the cluster has chosen the guest
		set("StrictHostKeyChecking", "accept-new")
	}
	user := cmp.Or(c.user, q.adminUser(ctx, imageOf(instance)))
	if user != "" {
		set("User", user)
	}
	return options, address, nil
}

// runSSH runs ssh or scp, and returns its exit code as an exitError.
func runSSH(ctx context.Context, s *session, q *connection, program string, args []string) error {
	ssh := exec.CommandContext(ctx, program, args...)
	ssh.Stdin, ssh.Stdout = s.In, s.Out
	ssh.Stderr = s.Err
	if q.password != "" && slices.ContainsFunc(args, isProxyOption) { // the proxy has no terminal to ask on
		ssh.Env = append(os.Environ(), "OS_PASSWORD="+q.password)
	}
	ssh.Cancel = func() error { return ssh.Process.Signal(os.Interrupt) } // lets ssh restore the terminal
	ssh.WaitDelay = time.Second
	err := ssh.Run()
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
