package native

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
)

const (
	historyStep   = time.Minute
	historyPoints = int(24 * time.Hour / historyStep)
)

// History keeps the cluster's gauges of the last day in memory. The zero value is empty.
type History struct {
	mu     sync.Mutex
	points []api.HistoryPoint // oldest first
}

// Run adds a point now and then every minute, until ctx ends. It adds none before the server has caught up
// with a leader.
func (h *History) Run(ctx context.Context, core nomadlike.Core) {
	tick := time.NewTicker(historyStep)
	defer tick.Stop()
	for ctx.Err() == nil {
		if core.Synced(ctx) == nil {
			point := measure(core.Stale())
			h.mu.Lock()
			h.points = append(h.points[max(0, len(h.points)+1-historyPoints):], point)
			h.mu.Unlock()
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
		}
	}
}

func measure(st state.Reader) api.HistoryPoint {
	byState := instances.CountByState(st)
	p := api.HistoryPoint{At: time.Now().Unix(), Instances: int64(countAll(byState)),
		Errors: int64(byState[instances.VMError])}
	for range instances.ActiveOperations(st) {
		p.Operations++
	}
	for h := range instances.Hosts(st) {
		if h.Status == instances.HostUp {
			p.HostsUp++
		}
		row := hostRow(st, h)
		p.VCPUs += row.VCPUs
		p.VCPUsClaimed += row.VCPUsClaimed
		p.MemoryMiB += row.MemoryMiB
		p.MemoryClaimedMiB += row.MemoryClaimedMiB
	}
	return p
}

func (h *History) show(*httpapi.Request) (any, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return httpapi.Reply{Body: map[string]any{"points": list(slices.Clone(h.points))}, Gzip: true}, nil
}
