package config

import (
	"slices"
	"time"
)

// Rebalance is the rebalance block within server.
type Rebalance struct {
	// `off`, `report`, in which the leader only computes moves, or `auto`, in which it makes them.
	// `auto` is refused while the multiplier of `RAMWeigher` is negative.
	Mode string `hcl:"mode,optional" default:"off" reload:"true"`
	// Time between two cycles.
	Interval time.Duration `hcl:"interval,optional" default:"5m" min:"1s" reload:"true"`
	// Points of load above the mean of its zone beyond which a host gives instances away. It stops at half
	// of that.
	Threshold int `hcl:"threshold,optional" default:"20" min:"1" max:"100" reload:"true"`
	// Cycles in a row for which a host must be beyond `threshold` first.
	Hold int `hcl:"hold,optional" default:"3" min:"1" reload:"true"`
	// Moves of the rebalancer that run at a time in the cluster.
	MaxMoves int `hcl:"max_moves,optional" default:"5" min:"1" max:"100" reload:"true"`
	// How long an instance stays where it is after any migration.
	Cooldown time.Duration `hcl:"cooldown,optional" default:"6h" min:"0s" reload:"true"`
}

func (r *resolver) rebalance() {
	const path = "server.rebalance.mode"
	switch s := &r.config.Server; {
	case !slices.Contains([]string{"off", "report", "auto"}, s.Rebalance.Mode):
		r.errorf(path, `invalid mode %q (want "off", "report" or "auto")`, s.Rebalance.Mode)
	case s.Rebalance.Mode == "auto" && s.Scheduler.Weights["RAMWeigher"] < 0:
		r.errorf(path, `"auto" conflicts with a negative RAMWeigher, with which the scheduler packs hosts (want "off" `+
			`or "report")`)
	}
}
