// Package hostcheck tests what an agent needs of its machine, apart from what its driver tests. The text
// of a failure stays the same while its cause does, because each change is written to the cluster's log.
package hostcheck

import (
	"context"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/client/network"
	"github.com/kilonova-cloud/kilonova/client/network/haproxy"
	"github.com/kilonova-cloud/kilonova/command/agent/config"
	"github.com/kilonova-cloud/kilonova/command/agent/firewall"
	"github.com/kilonova-cloud/kilonova/command/agent/membership"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// Checker runs the checks of one machine. Its methods must not be called concurrently.
type Checker struct {
	Config *config.Config
	// Network returns the checks of package network; nil on a machine without instances.
	Network func() []driver.HostCheck
	// Self is the agent's own RPC address.
	Self string
	// Servers returns the RPC addresses of the servers, in the order in which to ask them.
	Servers func() []string
	// Ask calls Host.Peers on a server.
	Ask func(ctx context.Context, server string) (*instances.HostPeersResponse, error)
	// Thorough also tries RPC, gossip and libvirt of other machines, which log each attempt as an error.
	// It also looks at the mounts of the stores on NFS.
	Thorough bool

	offset time.Duration // of the clock, as it was last reported
}

// Local runs the checks that need no other machine.
func (c *Checker) Local(ctx context.Context) (checks []driver.HostCheck) {
	if c.Network != nil {
		checks = append(c.Network(), haproxy.Check())
	}
	for i := range checks {
		if b := &checks[i]; b.Name == network.CheckBridge && !b.Passed {
			needs := firewall.NeedsOf(c.Config)
			needs.Ports = nil
			if b.Cure = lines(firewall.Commands(ctx, needs)); b.Cure == "" && b.Blocks != "" && ctx.Err() == nil {
				b.Text += "; no known firewall lacks a rule, so look for forward chains in `nft list ruleset`"
			}
		}
	}
	return append(checks, checkDataDir(c.Config.DataDir))
}

// Remote runs the checks that need other machines.
func (c *Checker) Remote(ctx context.Context) []driver.HostCheck {
	servers := c.Servers()
	var peers []instances.HostPeer
	var against *comparison
	for _, server := range servers {
		actx, cancel := context.WithTimeout(ctx, timeout)
		sent := time.Now()
		resp, err := c.Ask(actx, server)
		cancel()
		if err != nil {
			continue
		}
		if peers = resp.Peers; server != c.Self {
			margin := time.Since(sent) / 2
			against = &comparison{offset: sent.Add(margin).Sub(resp.Now.Time()), margin: margin}
			break
		}
	}
	checks := []driver.HostCheck{c.checkPorts(ctx, servers, peers), c.checkClock(against, synchronized())}
	if c.Thorough { // an agent has the state of its stores itself
		for _, store := range c.Config.Client.Volumes.NFS {
			checks = append(checks, checkSharedDir(ctx, store.Dir)...)
		}
	}
	if dir := c.Config.Client.MigrationPKIDir; dir != "" {
		checks = append(checks, checkMigration(ctx, membership.MigrationDir(dir)))
	}
	return checks
}

// timeout limits the wait for an answer of another machine.
const timeout = 3 * time.Second

func lines(commands []string) string { return strings.Join(commands, "\n") }
