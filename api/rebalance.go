package api

import "context"

// Rebalance is a cycle of the rebalancer. A load is the larger of a host's claimed shares of VCPUs and
// memory, in percent.
type Rebalance struct {
	Index uint64          `json:"index,omitempty"` // of the state that a plan has examined
	Mode  string          `json:"mode"`            // of the server that answers: off, report or auto
	At    Time            `json:"at"`              // zero before the first cycle
	Zones []RebalanceZone `json:"zones"`
	// Moves has those of the cycle, after those of earlier cycles that were running then.
	Moves   []RebalanceMove `json:"moves"`
	Partial bool            `json:"partial"` // the time ran out, so moves may be missing
}

// RebalanceZone is an availability zone in a cycle.
type RebalanceZone struct {
	Name       string           `json:"name"`
	MeanLoad   float64          `json:"mean_load"`
	Overloaded []OverloadedHost `json:"overloaded"`
	Rests      string           `json:"rests"`      // why the cycle has left it alone
	Failures   int              `json:"failures"`   // moves in a row
	LastError  string           `json:"last_error"` // of those
	Stopped    bool             `json:"stopped"`    // until ResumeRebalance
}

// OverloadedHost is a host that is too far above the mean of its zone.
type OverloadedHost struct {
	Host   string  `json:"host"`
	Load   float64 `json:"load"`
	Cycles int     `json:"cycles"` // in a row
	Sheds  bool    `json:"sheds"`  // the rebalancer takes instances from it
}

// RebalanceMove is a migration that the rebalancer has chosen.
type RebalanceMove struct {
	InstanceID string     `json:"instance_id"`
	Name       string     `json:"name"`
	From       LoadChange `json:"from"`
	To         LoadChange `json:"to"`
	Live       bool       `json:"live"` // only guests that are off move cold
	CopyGiB    int64      `json:"copy_gib"`
	Reason     string     `json:"reason"`
	Status     string     `json:"status"` // proposed, running, succeeded or failed
	Error      string     `json:"error"`
}

// LoadChange is what a move does to a host.
type LoadChange struct {
	Host   string  `json:"host"`
	Before float64 `json:"load_before"`
	After  float64 `json:"load_after"`
}

// RebalanceStatus returns the last cycle. It is for administrators, like the other calls of the rebalancer.
func (c *Client) RebalanceStatus(ctx context.Context) (cycle Rebalance, err error) {
	err = c.get(ctx, "/v1/rebalance", nil, &cycle)
	return cycle, err
}

// PlanRebalance returns the cycle that Rebalance would run. Both fail with 429 while the server runs two
// other simulations.
func (c *Client) PlanRebalance(ctx context.Context) (cycle Rebalance, err error) {
	err = c.get(ctx, "/v1/rebalance/plan", nil, &cycle)
	return cycle, err
}

// Rebalance runs one cycle in any mode, and returns when its moves have begun.
func (c *Client) Rebalance(ctx context.Context) (cycle Rebalance, err error) {
	err = c.put(ctx, "/v1/rebalance", struct{}{}, &cycle)
	return cycle, err
}

// ResumeRebalance lets the zones go on that failed moves have stopped, and returns the last cycle.
func (c *Client) ResumeRebalance(ctx context.Context) (cycle Rebalance, err error) {
	err = c.put(ctx, "/v1/rebalance/resume", struct{}{}, &cycle)
	return cycle, err
}
