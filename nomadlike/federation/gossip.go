package federation

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/kilonova-cloud/kilonova/internal/wait"
	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/regions"
	"github.com/kilonova-cloud/kilonova/nomadlike/gossip"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// rejoinPause is the time between two attempts to join the servers that gossip does not know as alive.
const rejoinPause = 5 * time.Second

// keepGossip opens the pool of all regions' servers, and keeps its key and its members until ctx ends.
func (f *Federation) keepGossip(ctx context.Context) error {
	federation := regions.GetFederation(f.core.Stale())
	if federation == nil {
		return nil
	}
	g, err := gossip.New(gossip.Config{NodeName: f.cfg.Name + "." + f.cfg.Region, BindAddr: f.cfg.GossipBind,
		AdvertiseAddr: f.cfg.GossipAdvertise, Key: federation.GossipKey, WAN: true, Logger: f.logger,
		Tags: gossip.Tags{Role: "server", Region: f.cfg.Region, RPCAddr: f.cfg.RPCAddr, Version: f.cfg.Version}})
	if err != nil {
		return err
	}
	defer g.Close()
	f.gossip.Store(g)
	defer f.gossip.Store(nil)
	tried := map[string]time.Time{}
	for ; ctx.Err() == nil; wait.Sleep(ctx, repeatPause) {
		st := f.core.Stale()
		if federation = regions.GetFederation(st); federation == nil {
			return nil
		}
		if err := g.SetKeys([][]byte{federation.GossipKey}); err != nil {
			return err
		}
		for r := range regions.All(st) {
			alive := f.aliveIn(r.Name)
			for _, s := range r.Servers {
				if s.Gossip != "" && !slices.Contains(alive, s) && time.Since(tried[s.Gossip]) > rejoinPause {
					tried[s.Gossip] = time.Now()
					go func() { _, _ = g.Join([]string{s.Gossip}) }() // it cannot be interrupted, and ends within 30 s
				}
			}
		}
	}
	return nil
}

// aliveIn returns the servers of a region that gossip takes for alive.
func (f *Federation) aliveIn(region string) (servers []regions.Server) {
	if g := f.gossip.Load(); g != nil {
		for _, m := range g.Servers() {
			if m.Tags.Region == region {
				servers = append(servers, regions.Server{RPC: m.Tags.RPCAddr, Gossip: m.Addr})
			}
		}
	}
	slices.SortFunc(servers, func(a, b regions.Server) int { return cmp.Compare(a.RPC, b.RPC) })
	return servers
}

// Members returns the servers of all regions that gossip knows, as NAME.REGION.
func (f *Federation) Members() (all []nomadlike.Member) {
	g, st := f.gossip.Load(), f.core.Stale()
	if g == nil {
		return nil
	}
	for _, m := range g.Members() {
		if regions.Get(st, m.Tags.Region) != nil {
			all = append(all, nomadlike.Member{Name: m.Name, Addr: m.Addr, Role: m.Tags.Role, Status: m.Status,
				Tags: map[string]string{"region": m.Tags.Region, "rpc": m.Tags.RPCAddr, "version": m.Tags.Version}})
		}
	}
	return all
}

// describe returns this region's record without a URL, as this server knows it.
func (f *Federation) describe() regions.Region {
	r := regions.Region{Name: f.cfg.Region, Paths: f.cfg.Paths, Servers: f.aliveIn(f.cfg.Region)}
	r.CAs, _ = f.cfg.TLS.CAs()
	// Gossip is only a hint: a firewall may block it, and the other regions must survive the loss of this server.
	for _, addr := range f.peers() {
		if s := (regions.Server{RPC: addr}); !listed(r.Servers, s) {
			r.Servers = append(r.Servers, s)
		}
	}
	return r
}

// peers returns the RPC addresses of this region's servers in Raft. If other regions reach this server at another
// address, as behind NAT, it returns only that.
func (f *Federation) peers() (addrs []string) {
	for _, p := range f.core.Cluster().Peers {
		addrs = append(addrs, p.Addr)
	}
	if !slices.Contains(addrs, f.cfg.RPCAddr) {
		return []string{f.cfg.RPCAddr}
	}
	return addrs
}

// listed reports whether a server in the list has all addresses that s has.
func listed(servers []regions.Server, s regions.Server) bool {
	return slices.ContainsFunc(servers, func(other regions.Server) bool {
		return other == s || s.Gossip == "" && other.RPC == s.RPC
	})
}

// publish corrects this region's record if it lacks a server, or has other CAs or endpoints. A server that has
// failed stays until then.
func (f *Federation) publish(ctx context.Context) error {
	st := f.core.Stale()
	is, want := regions.Get(st, f.cfg.Region), f.describe()
	if is == nil {
		return nil
	}
	missing := func(s regions.Server) bool { return !listed(is.Servers, s) }
	if !slices.ContainsFunc(want.Servers, missing) && maps.Equal(is.Paths, want.Paths) &&
		slices.EqualFunc(is.CAs, want.CAs, slices.Equal) {
		return nil
	}
	req := &regions.UpdateRequest{Region: want}
	if regions.Followed(st) == "" {
		_, err := f.rpcUpdate(ctx, f.cfg.Region, req)
		return err
	}
	server, err := f.Reach(ctx, regions.Followed(st))
	if err == nil {
		_, err = Call[structs.Ack](ctx, server, "Region.Update", req)
	}
	return err
}

func (f *Federation) rpcUpdate(ctx context.Context, from string, req *regions.UpdateRequest) (*structs.Ack, error) {
	req.Region.Name = from
	_, err := regions.Update.Propose(ctx, f.core, req)
	return &structs.Ack{}, err
}
