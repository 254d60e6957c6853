package consensus

import (
	"context"
	"strconv"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	autopilot "github.com/hashicorp/raft-autopilot"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

const (
	// stableTime is how long a new server must keep up with the leader before it gets a vote.
	stableTime = 5 * time.Second
	// A server keeps up if it lacks at most maxLag entries, and has heard from the leader within
	// maxSilence.
	maxLag     = 250
	maxSilence = 2 * time.Second
	// progressInterval is how often the leader asks new servers for their progress.
	progressInterval = 2 * time.Second
)

// Identity returns the id of this node, and how far it has followed the leader.
func (n *Node) Identity() *structs.ServerIdentity {
	id := &structs.ServerIdentity{ID: n.id}
	if !n.Abstains() {
		id.LastIndex, id.Silence = n.raft.LastIndex(), time.Since(n.LastContact())
		id.LastTerm, _ = strconv.ParseUint(n.Stats()["last_log_term"], 10, 64)
	}
	return id
}

// IdentifyFunc returns the Identity of the server at an address.
type IdentifyFunc func(ctx context.Context, addr string) (*structs.ServerIdentity, error)

// PromoteServers gives a vote to each new server that has the log and the image data and is stable,
// until stop is called. It is for the leader. It never removes a server.
func (n *Node) PromoteServers(ctx context.Context, identify IdentifyFunc, logger hclog.Logger) (stop func()) {
	p := &promotion{node: n, identify: identify, began: time.Now()}
	pilot := autopilot.New(n.raft, p, autopilot.WithLogger(logger), autopilot.WithUpdateInterval(progressInterval),
		autopilot.WithReconcileInterval(time.Second))
	pilot.Start(ctx)
	return func() { <-pilot.Stop() }
}

// promotion implements autopilot.ApplicationIntegration.
type promotion struct {
	node     *Node
	identify IdentifyFunc
	began    time.Time
}

func (*promotion) AutopilotConfig() *autopilot.Config {
	return &autopilot.Config{LastContactThreshold: maxSilence, MaxTrailingLogs: maxLag,
		ServerStabilizationTime: stableTime}
}

func (*promotion) NotifyState(*autopilot.State)         {}
func (*promotion) RemoveFailedServer(*autopilot.Server) {}

// KnownServers returns the peers without a vote. It ignores gossip, which every agent can influence.
// At first it returns none, because autopilot does not wait for stability just after its start.
func (p *promotion) KnownServers() map[raft.ServerID]*autopilot.Server {
	known := map[raft.ServerID]*autopilot.Server{}
	for _, s := range p.node.raft.GetConfiguration().Configuration().Servers {
		if s.Suffrage != raft.Voter && time.Since(p.began) > stableTime {
			known[s.ID] = &autopilot.Server{ID: s.ID, Address: s.Address, NodeStatus: autopilot.NodeAlive}
		}
	}
	return known
}

func (p *promotion) FetchServerStats(ctx context.Context,
	servers map[raft.ServerID]*autopilot.Server) map[raft.ServerID]*autopilot.ServerStats {
	all := map[raft.ServerID]*autopilot.ServerStats{}
	var wg sync.WaitGroup
	for id, s := range servers {
		stats := &autopilot.ServerStats{} // not healthy; without an entry autopilot keeps the last one
		all[id] = stats
		wg.Go(func() {
			r, err := p.identify(ctx, string(s.Address))
			if err == nil && raft.ServerID(r.ID) == id && r.Images != structs.ImagesCopying {
				*stats = autopilot.ServerStats{LastContact: r.Silence, LastTerm: r.LastTerm, LastIndex: r.LastIndex}
			}
		})
	}
	wg.Wait()
	return all
}
