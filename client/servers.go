package client

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/kilonova-cloud/kilonova/internal/wait"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/rpc"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// servers returns the servers in the order in which a call tries them. Those that gossip has lost
// come last. They are not left out, because any agent can forge gossip.
func (c *Client) servers() []string {
	ranked := c.cfg.Pool.Rank(c.cfg.Servers())
	if c.cfg.Gossiped == nil || len(ranked) < 2 {
		return ranked
	}
	var alive, lost []string
	gossiped := c.cfg.Gossiped()
	for _, addr := range ranked {
		if addr == c.cfg.Advertise || slices.Contains(gossiped, addr) {
			alive = append(alive, addr)
		} else {
			lost = append(lost, addr)
		}
	}
	return append(alive, lost...)
}

// serverFailed reports whether another server might have answered without the error.
func serverFailed(err error) bool {
	return transient(err) && !errors.Is(err, context.Canceled) || structs.IsKind(err, structs.KindInternal) ||
		structs.IsKind(err, structs.KindNotSupported) || structs.IsKind(err, structs.KindForbidden)
}

// rebalancePeriod is the mean interval of rebalance. It spreads the load on a server that has
// returned, because each host that moves there fetches all its ports and volumes again.
const rebalancePeriod = 5 * time.Minute

func (c *Client) rebalanceLoop(ctx context.Context) {
	for wait.Sleep(ctx, rebalancePeriod/2+rand.N(rebalancePeriod)) {
		c.rebalance(ctx)
	}
}

// rebalance moves the hosts back to the client's first choice of a server, if that answers. Otherwise a
// rolling restart could leave all hosts of the cluster on one server.
func (c *Client) rebalance(ctx context.Context) {
	servers := c.cfg.Servers()
	if len(servers) < 2 {
		return
	}
	first := c.cfg.Pool.FirstChoice(servers)
	hosts := slices.DeleteFunc(c.allHosts(), func(h *Host) bool { return h.followsOnly(first) })
	if len(hosts) == 0 || !c.reachesLeader(ctx, first) {
		return
	}
	c.logger.Debug("returning to the preferred server", "server", first)
	for _, addr := range servers {
		if addr != first {
			c.cfg.Pool.Avoid(addr)
		}
	}
	for _, h := range hosts {
		h.reopen.Store(true)
		wake(h.kick)
	}
}

// probeTimeout is short, so that hosts do not move to a server that is overloaded.
const probeTimeout = 2 * time.Second

// reachesLeader reports whether a server passes an empty heartbeat to the leader. If not, the pool
// avoids that server.
func (c *Client) reachesLeader(ctx context.Context, addr string) bool {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	_, err := rpc.Call[instances.HostHeartbeatResponse](ctx, c.cfg.Pool, addr, "Host.Heartbeat",
		&instances.HostHeartbeatRequest{})
	if err != nil {
		c.cfg.Pool.Avoid(addr)
	}
	return err == nil
}

// followsOnly reports whether all streams of the host are from one server.
func (h *Host) followsOnly(server string) bool {
	for _, addr := range h.followed.Range {
		if addr != server {
			return false
		}
	}
	return true
}

// follow keeps a stream open, with one server after the other. what names it in the log. Each
// attempt takes the first server only, so with Client.servers forged gossip could exclude one.
func (h *Host) follow(ctx context.Context, what string, stream func(addr string) error) {
	defer h.followed.Delete(what)
	var down outage
	for ctx.Err() == nil {
		servers, began := h.c.cfg.Pool.Rank(h.c.cfg.Servers()), time.Now()
		shortest := 100 * time.Millisecond
		if len(servers) > 0 {
			h.followed.Store(what, servers[0])
			err := stream(servers[0])
			switch {
			case ctx.Err() != nil:
				return
			case structs.IsKind(err, structs.KindConflict):
				h.reregister()
				shortest = refusedPause
			case !errors.Is(err, context.Canceled):
				h.c.cfg.Pool.Avoid(servers[0])
			}
			h.c.logger.Debug("stream of "+what+" ended, reconnecting", "host", h.cfg.Name, "error", err)
		}
		if time.Since(began) > longestOutagePause { // the stream has worked, or the attempt was pause enough
			down = outage{}
		}
		wait.Sleep(ctx, down.pause(shortest))
		h.c.yieldToHeartbeats(ctx)
	}
}

// longestYield is the longest wait of a stream for a heartbeat.
const longestYield = 20 * time.Second

// yieldToHeartbeats waits while heartbeats fail. The streams of all hosts would take the time that a new
// leader needs for their leases.
func (c *Client) yieldToHeartbeats(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, longestYield)
	defer cancel()
	for c.unanswered.Load() && wait.Sleep(ctx, 250*time.Millisecond) {
	}
}

// refusedPause is the pause after the cluster has refused the session of a stream. A new session
// opens new streams at once. After a restore all hosts are refused, and quick retries would hold up
// their registrations.
const refusedPause = 10 * time.Second
