package config

import (
	"flag"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// Flags is the agent's command line. NewFlagSet fills it; the zero value is an agent without flags.
type Flags struct {
	Paths   []string // -config, files and directories in their order
	Dev     bool
	Driver  string // -driver, of -dev: libvirt, fake, or "" for what the machine can do
	Hosts   int    // -hosts, of -dev
	TLS     bool   // -tls, of -dev
	Regions int    // -regions, of -dev

	only    Role // -only
	noHosts bool // -hosts 0

	// CheckOnly keeps Load from creating the data directory, which could get the wrong owner.
	CheckOnly bool
	// AnyDataDir accepts a data directory that cannot be written, for a caller that reports that itself.
	AnyDataDir bool

	settings []setting // from the other flags
	Getenv   func(string) string
	machine  *system // of tests
}

// NewFlagSet returns the agent's flags, each with its help text, and where their values go. Parse
// errors are returned, not printed.
func NewFlagSet() (*flag.FlagSet, *Flags) {
	f := &Flags{Getenv: os.Getenv}
	set := flag.NewFlagSet("agent", flag.ContinueOnError)
	set.Func("config", "`PATH` of a configuration file, or of a directory whose *.hcl and *.json files are read in "+
		"the order of their names. May be given several times; later files win", func(v string) error {
		f.Paths = append(f.Paths, v)
		return nil
	})
	set.BoolVar(&f.Dev, "dev", false, "Run server and client in one process on 127.0.0.1, with data in a new "+
		"temporary directory, to try Kilonova out. -config and the other flags can change that")
	set.StringVar(&f.Driver, "driver", "", "With -dev: `NAME` of the driver, libvirt or fake. Default: libvirt if "+
		"its socket exists, else fake")
	set.Func("hosts", "With -dev: simulate `N` compute hosts with the fake driver. 0 runs only a server, for the "+
		"hosts of kilonova operator simulate", func(v string) (err error) {
		if f.Hosts, err = strconv.Atoi(v); err != nil {
			return fmt.Errorf("want a whole number")
		}
		f.noHosts = f.Hosts == 0
		return nil
	})
	set.IntVar(&f.Regions, "regions", 0, "With -dev: run `N` regions, up to 5. The further ones have the fake driver, "+
		"and ports that are higher by 10 each")
	set.BoolVar(&f.TLS, "tls", false, "With -dev: create a CA and certificates in the data directory, and use TLS for "+
		"HTTP and RPC")

	f.text(set, "data-dir", "data_dir", "Absolute `PATH` of the data directory")
	f.text(set, "name", "name", "`NAME` of this agent. Default: the machine's host name")
	f.text(set, "region", "region", "`NAME` of the cluster's region")
	f.text(set, "zone", "zone", "`NAME` of the availability zone of this agent's hosts")
	f.text(set, "bind", "bind_addr", "IP `ADDRESS` to listen on")
	f.text(set, "log-level", "log_level", "`LEVEL` of the log: trace, debug, info, warn or error")
	f.bool(set, "log-json", "log_json", "Log as JSON lines")
	f.text(set, "join", "join_token", "Join a cluster with a `TOKEN` of kilonova join-token create")
	f.bool(set, "insecure", "insecure", "Listen beyond loopback without TLS. Everyone can then control the cluster")
	f.bool(set, "server", "server.enabled", "Be a server")
	f.bool(set, "client", "client.enabled", "Be a client")
	set.Func("only", "Run one `ROLE`, server or client, of an agent that has both. A second process with the same "+
		"configuration runs the other", func(v string) error {
		f.only = Role(v)
		if f.only != ServerRole && f.only != ClientRole {
			return fmt.Errorf("want server or client")
		}
		return nil
	})
	set.Func("bootstrap-expect", "Number `N` of servers that start a new cluster together", func(v string) error {
		n, err := strconv.Atoi(v)
		if err != nil {
			return fmt.Errorf("want a whole number")
		}
		f.settings = append(f.settings, setting{"server.bootstrap_expect", n, "-bootstrap-expect"})
		return nil
	})
	set.Func("ui-dir", "`PATH` of a directory with the dashboard's files, to serve in place of the built-in ones",
		func(v string) (err error) {
			if v != "" {
				v, err = filepath.Abs(v)
			}
			f.settings = append(f.settings, setting{"server.ui.dir", v, "-ui-dir"})
			return err
		})
	f.retryJoin(set)
	f.endpoint(set, "http-addr", "http", "`HOST:PORT` that the HTTP APIs listen on")
	f.endpoint(set, "rpc-addr", "rpc", "`HOST:PORT` that RPC and Raft listen on")
	f.endpoint(set, "serf-addr", "serf", "`HOST:PORT` that Serf listens on")
	return set, f
}

// text adds a flag for a string setting.
func (f *Flags) text(set *flag.FlagSet, name, path, help string) {
	set.Func(name, help, func(v string) error {
		f.settings = append(f.settings, setting{path, v, "-" + name})
		return nil
	})
}

// bool adds a flag for a bool setting.
func (f *Flags) bool(set *flag.FlagSet, name, path, help string) {
	set.BoolFunc(name, help, func(v string) error {
		on, err := strconv.ParseBool(v)
		if err != nil {
			return fmt.Errorf("want true or false")
		}
		f.settings = append(f.settings, setting{path, on, "-" + name})
		return nil
	})
}

// retryJoin adds -retry-join, which applies to both roles.
func (f *Flags) retryJoin(set *flag.FlagSet) {
	var addrs []string
	set.Func("retry-join", "`HOST[:PORT]` of another agent's Serf, tried until it answers. May be given several times",
		func(v string) error {
			for part := range strings.SplitSeq(v, ",") {
				addrs = append(addrs, strings.TrimSpace(part))
			}
			for _, path := range []string{"server.retry_join", "client.retry_join"} {
				f.settings = append(f.settings, setting{path, slices.Clone(addrs), "-retry-join"})
			}
			return nil
		})
}

// endpoint adds a flag for the address and the port of a service.
func (f *Flags) endpoint(set *flag.FlagSet, name, service, help string) {
	set.Func(name, help, func(v string) error {
		host, text, err := net.SplitHostPort(v)
		port, notNumber := strconv.Atoi(text)
		if err != nil || notNumber != nil || host == "" {
			return fmt.Errorf("want HOST:PORT, for example 127.0.0.1:%d", Default().Ports.HTTP)
		}
		f.settings = append(f.settings, setting{"addresses." + service, host, "-" + name},
			setting{"ports." + service, port, "-" + name})
		return nil
	})
}
