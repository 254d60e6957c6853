package command

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"io"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/gophercloud/gophercloud/v2"
	"github.com/gophercloud/gophercloud/v2/openstack/compute/v2/servers"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/api/cloud"
	"github.com/kilonova-cloud/kilonova/command/attach"
)

func init() {
	register(func() *definition {
		c := &instanceConsole{}
		return &definition{
			name: "instance console", usage: "[options] ID|NAME",
			synopsis: "Print the console output of an instance, or use its console", agent: true, min: 1, max: 1,
			flags: c.flags, run: c.run,
			prose: "Prints the output of the guest on its serial console, as far as the host keeps it. With -f " +
				"the command prints new output until it is interrupted.\n\n" +
				"With -attach the terminal becomes the guest's serial console, until you press Ctrl-].\n\n" +
				"With -listen a VNC viewer can connect to a port of this machine, until you press Ctrl-C. The port " +
				"asks for no password, so other users of the machine can use it too. A unix socket is yours alone.\n\n" +
				"With -url the command prints the URL of a console for a browser. Anyone who has the URL can use " +
				"the console, until it expires or you run the command with -revoke.\n\n" +
				"With -rdp the command prints where a Hyper-V host offers the screen of the guest. That is for " +
				"administrators, and needs an account on the host.",
		}
	})
}

// consoleInterval is the time between two requests of -f.
const consoleInterval = time.Second

type instanceConsole struct {
	lines                         int
	follow                        bool
	attach, url, revoke, readOnly bool
	rdp                           bool
	protocol, listen              string
}

func (c *instanceConsole) flags(set *flag.FlagSet) {
	set.IntVar(&c.lines, "n", 0, "Print only the last `LINES`; 0 prints all")
	set.BoolVar(&c.follow, "f", false, "Follow: print new output as it appears")
	set.BoolVar(&c.attach, "attach", false, "Connect the terminal to the serial console; Ctrl-] leaves")
	set.StringVar(&c.listen, "listen", "",
		"Serve the screen to VNC viewers at `ADDR`: PORT on 127.0.0.1, HOST:PORT, or the path of a unix socket")
	set.BoolVar(&c.url, "url", false, "Print the URL of a console for a browser")
	set.StringVar(&c.protocol, "protocol", "", "With -url: the console's `PROTOCOL`, vnc (default), serial or spice")
	set.BoolVar(&c.readOnly, "read-only", false, "With -attach, -listen or -url: the server drops all input")
	set.BoolVar(&c.rdp, "rdp", false, "Print the address of the RDP console, and a command that opens it")
	set.BoolVar(&c.revoke, "revoke", false, "Make all console URLs of the instance invalid, and end their sessions")
}

func (c *instanceConsole) check() error {
	modes := 0
	for _, chosen := range []bool{c.follow || c.lines != 0, c.attach, c.listen != "", c.url, c.rdp, c.revoke} {
		if chosen {
			modes++
		}
	}
	switch {
	case c.lines < 0:
		return usagef("invalid -n %d (want a number of lines, or 0 for all)", c.lines)
	case modes > 1:
		return usagef("-attach, -listen, -url, -rdp and -revoke exclude each other, -f and -n")
	case c.readOnly && !c.attach && c.listen == "" && !c.url:
		return usagef("-read-only needs -attach, -listen or -url")
	case c.listen != "" && attach.ListenAddress(c.listen) == nil:
		return usagef("invalid -listen %q (want 5900, 127.0.0.1:5900, or a path such as ./vnc.sock)", c.listen)
	case c.protocol != "" && !c.url:
		return usagef("-protocol needs -url")
	case !slices.Contains([]string{"", "vnc", "serial", "spice"}, c.protocol):
		return usagef("invalid -protocol %q (want vnc, serial or spice)", c.protocol)
	}
	return nil
}

func (c *instanceConsole) run(ctx context.Context, s *session, args []string) error {
	if err := c.check(); err != nil {
		return err
	}
	connection, err := s.connect(ctx)
	if err != nil {
		return err
	}
	compute, err := connection.compute()
	if err != nil {
		return err
	}
	server, err := connection.instance(ctx, args[0])
	if err != nil {
		return err
	}
	remote := attach.Session{API: connection.native, HTTP: &connection.provider.HTTPClient, In: s.In, Out: s.Out,
		Err: s.Err, ReadOnly: c.readOnly}
	switch {
	case c.attach:
		return remote.Run(ctx, server.ID)
	case c.listen != "":
		return remote.Listen(ctx, server.ID, attach.ListenAddress(c.listen))
	case c.revoke:
		return connection.native.RevokeConsoles(ctx, server.ID)
	case c.rdp:
		console, err := connection.native.RDPConsole(ctx, server.ID)
		if err == nil {
			_, err = fmt.Fprintf(s.Out, "Host           %s\nPort           %d\nPreconnection  %s\n\n"+
				"xfreerdp /v:%[4]s /vmconnect:%[3]s /u:USER\n", console.Host, console.Port, console.Preconnection,
				net.JoinHostPort(console.Host, strconv.Itoa(console.Port)))
		}
		return err
	case c.url:
		console, err := connection.native.CreateConsole(ctx, server.ID, api.ConsoleRequest{
			Protocol: cmp.Or(c.protocol, "vnc"), ReadOnly: c.readOnly})
		if err == nil {
			_, err = fmt.Fprintln(s.Out, console.URL)
		}
		return err
	}
	output, err := servers.ShowConsoleOutput(ctx, compute, server.ID, servers.ShowConsoleOutputOpts{
		Length: c.lines}).Extract()
	if err != nil {
		return cloud.Explain(err)
	}
	if _, err := io.WriteString(s.Out, output); err != nil || !c.follow {
		return err
	}
	return followConsole(ctx, s, compute, server.ID, output)
}

// followConsole polls the whole console output and prints what is new. It returns nil when ctx
// ends.
func followConsole(ctx context.Context, s *session, compute *gophercloud.ServiceClient, id, seen string) error {
	tick := time.NewTicker(consoleInterval)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil
		}
		output, err := servers.ShowConsoleOutput(ctx, compute, id, servers.ShowConsoleOutputOpts{}).Extract()
		switch {
		case ctx.Err() != nil:
			return nil
		case err != nil:
			return cloud.Explain(err)
		}
		fresh, whole := after(seen, output)
		if !whole {
			s.notef("\n... some output was lost, or the guest restarted ...")
		}
		if _, err := io.WriteString(s.Out, fresh); err != nil {
			return err
		}
		seen = output
	}
}

// tailLength is the length of the text in which after looks for the end of the old output.
const tailLength = 4096

// after returns the part of output that follows seen. The host may have dropped the beginning of
// the console since. If output no longer has the end of seen, all of it is new and whole is false.
func after(seen, output string) (fresh string, whole bool) {
	if rest, ok := strings.CutPrefix(output, seen); ok {
		return rest, true
	}
	tail := seen[max(0, len(seen)-tailLength):]
	if _, added, ok := strings.CutLast(output, tail); ok {
		return added, true
	}
	return output, false
}
