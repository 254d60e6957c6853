package maintenance

import (
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/moves"
	"github.com/kilonova-cloud/kilonova/nomadlike/gauges"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
)

var (
	metricDrain      = gauges.New("drain", "1 for the status of a disabled host's last drain.", "host", "status")
	metricDrainItems = gauges.New("drain_items", "Instances and volumes of that drain by state.", "host", "state")
	metricCycle      = gauges.New("rebalance_cycle_timestamp_seconds", "Time of the rebalancer's last cycle.")
	metricMoves      = gauges.New("rebalance_moves", "Moves of the last cycle by status.", "status")
	metricOverloaded = gauges.New("rebalance_overloaded_hosts", "Hosts too far above the mean of a zone.", "zone")
	metricStopped    = gauges.New("rebalance_stopped", "1 if failed moves have stopped the rebalancer.", "zone")
)

// Metrics is a gauges.Collector for drains and the rebalancer.
func (s *Service) Metrics(set gauges.Set) {
	rd := s.core.Stale()
	drainMetrics(rd, set)
	if record := moves.GetRebalance(rd); record.At != 0 {
		rebalanceMetrics(record, set)
	}
}

func drainMetrics(rd state.Reader, set gauges.Set) {
	for h := range instances.Hosts(rd) {
		d := moves.GetDrain(rd, h.ID)
		if d == nil || !h.Disabled { // a host that is back in service needs no alert
			continue
		}
		set(metricDrain, 1, h.Name, string(d.Status))
		states := map[moves.ItemState]int{}
		for it := range moves.Items(rd, h.ID) {
			states[it.State]++
		}
		for st, n := range states {
			set(metricDrainItems, float64(n), h.Name, string(st))
		}
	}
}

func rebalanceMetrics(record *moves.Rebalance, set gauges.Set) {
	set(metricCycle, float64(record.At.Time().Unix()))
	statuses := map[moves.MoveStatus]int{}
	for _, m := range record.Moves {
		statuses[m.Status]++
	}
	for status, n := range statuses {
		set(metricMoves, float64(n), string(status))
	}
	for _, z := range record.Zones {
		set(metricOverloaded, float64(len(z.Overloaded)), z.Name)
		set(metricStopped, gauges.OneIf(Stopped(&z)), z.Name)
	}
}
