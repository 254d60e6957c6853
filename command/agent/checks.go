package agent

import (
	"context"
	"encoding/json"
	"io"
	"os"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/client"
	"github.com/kilonova-cloud/kilonova/client/drivermanager"
	"github.com/kilonova-cloud/kilonova/client/network"
	"github.com/kilonova-cloud/kilonova/command/agent/config"
	"github.com/kilonova-cloud/kilonova/command/agent/firewall"
	"github.com/kilonova-cloud/kilonova/command/agent/hostcheck"
	"github.com/kilonova-cloud/kilonova/command/agent/membership"
	"github.com/kilonova-cloud/kilonova/drivers/libvirt"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/rpc"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// checkInterval is the time between two checks of the machine.
const checkInterval = time.Minute

// firstChecks limits the programs that the first checks run: a restarted host must register before its
// lease ends.
const firstChecks = 5 * time.Second

// HostChecks tests the machine for an agent with this configuration, which may be running. It needs root.
func HostChecks(ctx context.Context, c *config.Config) (checks []driver.HostCheck) {
	a := &agent{config: c, rpcAddr: c.RPC.Advertise}
	var err error
	if c.TLS.RPC || c.TLS.Auto {
		a.tls, err = rpc.NewTLS(a.tlsFiles(c.TLS)) // the files exist once the agent has joined
	}
	a.pool = rpc.NewPool(a.tls)
	defer a.pool.Close()
	checker := a.newChecker()
	if err != nil {
		checker.Ask = func(context.Context, string) (*instances.HostPeersResponse, error) { return nil, err }
	}
	checker.Thorough, checker.Servers = true, a.storedServers
	if firewall.NeedsOf(c).Instances {
		checker.Network = func() []driver.HostCheck {
			return network.Checks(network.Config{BridgeMappings: c.Client.Network.Bridges()})
		}
	}
	if p := c.Plugin("libvirt"); UsesLibvirt(c) {
		checks = libvirt.Check(ctx, &driver.Configuration{Settings: p.Config, DataDir: driverDir(c, p.Name),
			ImagesDir: imagesDir(c.Client)})
	}
	if runtime.GOOS == "windows" && c.Client.Enabled {
		checks = driverChecks(ctx, c.Plugin(c.Client.Drivers[0]))
	}
	return slices.Concat(checks, checker.Local(ctx), checker.Remote(ctx))
}

// driverChecks starts a driver beside that of the agent, and returns its checks and its problems.
func driverChecks(ctx context.Context, p config.Plugin) (checks []driver.HostCheck) {
	command := p.Command()
	if command == nil {
		self, _ := os.Executable() // Check reports an empty path
		command = []string{self, "driver", p.Name}
	}
	report := drivermanager.Check(ctx, drivermanager.CheckConfig{Command: command, Stderr: io.Discard,
		Settings: func(string) (json.RawMessage, error) { return p.Config, nil }})
	if report.Fingerprint != nil {
		checks = report.Fingerprint.Checks
	}
	if len(report.Problems) > 0 {
		return append(checks, driver.HostCheck{Name: "driver", Text: strings.Join(report.Problems, "; "),
			Blocks: driver.AbilityInstances})
	}
	return append(checks, driver.HostCheck{Name: "driver", Passed: true, Text: "the driver " + p.Name + " is ready"})
}

// UsesLibvirt reports whether an agent runs the built-in driver for libvirt.
func UsesLibvirt(c *config.Config) bool {
	p := c.Plugin("libvirt")
	return c.Client.Enabled && slices.Contains(c.Client.Drivers, p.Name) && p.Path == ""
}

// storedServers returns the servers that the agent knew last, or else those of its join token.
func (a *agent) storedServers() []string {
	servers, _ := a.files().Servers()
	if token, err := membership.ParseToken(a.config.JoinToken); err == nil && len(servers) == 0 {
		servers = token.Servers
	}
	if a.config.Server.Enabled && !slices.Contains(servers, a.rpcAddr) {
		servers = append(servers, a.rpcAddr)
	}
	return servers
}

func (a *agent) newChecker() *hostcheck.Checker {
	id, _ := os.ReadFile(a.hostIDFile()) // a pure server has none
	req := &instances.HostPeersRequest{HostID: structs.HostID(strings.TrimSpace(string(id)))}
	return &hostcheck.Checker{Config: a.config, Self: a.rpcAddr,
		Ask: func(ctx context.Context, server string) (*instances.HostPeersResponse, error) {
			return rpc.Call[instances.HostPeersResponse](ctx, a.pool, server, "Host.Peers", req)
		}}
}

// startChecks checks the machine at each interval, unless its hosts are simulated. The first local results
// are there when it returns, so that the host's first registration has them.
func (a *agent) startChecks(ctx context.Context, interval time.Duration) {
	if a.client != nil && a.drivers.name == "fake" {
		return
	}
	if a.config.Only == config.ServerRole { // the client process checks the machine
		return
	}
	checker := a.newChecker()
	checker.Servers = func() []string { return a.pool.Rank(a.servers()) }
	if a.network != nil {
		checker.Network = a.network.Checks
	}
	first, cancel := context.WithTimeout(ctx, firstChecks)
	checks := a.reportChecks(nil, checker.Local(first))
	cancel()
	ctx, cancel = context.WithCancel(ctx)
	done := make(chan struct{})
	a.stopChecks = func() {
		cancel()
		<-done
	}
	go func() {
		defer close(done)
		for tick := time.Tick(interval); ; {
			select {
			case <-ctx.Done():
				return
			case <-tick:
			}
			if next := append(checker.Local(ctx), checker.Remote(ctx)...); ctx.Err() == nil {
				checks = a.reportChecks(checks, next)
			}
		}
	}()
}

// reportChecks logs what has changed since the old results, passes the new ones to the host, and returns
// them.
func (a *agent) reportChecks(old, checks []driver.HostCheck) []driver.HostCheck {
	client.LogChecks(a.logger, old, checks)
	if a.host != nil {
		a.host.SetChecks(checks)
	}
	return checks
}
