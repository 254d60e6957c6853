package config

import (
	"flag"
	"net"
	"os"
	"slices"
)

// NewSimulatorFlagSet returns the flags of the agent that also apply to a process that simulates
// hosts. Pass their values to LoadSimulator.
func NewSimulatorFlagSet() (*flag.FlagSet, *Flags) {
	all, f := NewFlagSet()
	set := flag.NewFlagSet("simulate", flag.ContinueOnError)
	for _, name := range []string{"config", "region", "zone", "bind", "log-level", "join", "insecure", "retry-join"} {
		set.Var(all.Lookup(name).Value, name, all.Lookup(name).Usage)
	}
	f.text(set, "name", "name", "`PREFIX` of the hosts' names. Default: sim")
	f.text(set, "data-dir", "data_dir", "Absolute `PATH` for certificates. Default: a temporary directory")
	return set, f
}

// LoadSimulator returns the configuration of a client with the fake driver on free ports. Without an
// address or a token it joins a development agent on this machine. It ignores the environment, which
// describes the machine's own agent. If TempDataDir is set, the caller must remove the data directory.
func LoadSimulator(f Flags) (*Config, error) {
	const source = "operator simulate"
	l := newLoader()
	l.simulator = true
	l.set(setting{"name", "sim", source}, setting{"log_level", "warn", source})
	l.loadFiles(f.Paths)
	l.set(slices.Concat(f.settings, []setting{{"server.enabled", false, source}, {"client.enabled", true, source},
		{"client.drivers", []string{"fake"}, source}, {"ports.rpc", 0, source}, {"ports.serf", 0, source}})...)
	c := l.config
	if c.DataDir == "" {
		dir, err := os.MkdirTemp("", "kilonova-simulate-")
		if err != nil {
			return nil, err
		}
		c.TempDataDir = true
		l.set(setting{"data_dir", dir, source})
	}
	if len(c.Client.RetryJoin) == 0 && !c.joinsByToken() {
		l.set(setting{"client.retry_join", []string{"127.0.0.1"}, source})
	}
	if _, set := l.sources["bind_addr"]; !set && len(c.Client.RetryJoin) > 0 && onLoopback(c.Client.RetryJoin[0]) {
		l.set(setting{"bind_addr", "127.0.0.1", source})
	}
	if !l.broken {
		l.resolve(realSystem())
	}
	if len(l.problems) == 0 {
		return c, nil
	}
	if c.TempDataDir {
		_ = os.RemoveAll(c.DataDir)
	}
	l.problems.sort()
	return nil, l.problems
}

func onLoopback(addr string) bool {
	addr, _ = withPort(addr, Default().Ports.Serf)
	host, _, _ := net.SplitHostPort(addr)
	return host == "localhost" || net.ParseIP(host).IsLoopback()
}
