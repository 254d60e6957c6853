package moves

import (
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Rebalance is the last cycle of the rebalancer, with all that the next one must know. There is one record.
// Loads are percentages.
type Rebalance struct {
	structs.Meta
	At    structs.Time `codec:"at,omitempty"`
	Zones []Zone       `codec:"z,omitempty"`
	// Moves has those of the cycle, after those of earlier cycles that were running then.
	Moves   []Move `codec:"m,omitempty"`
	Partial bool   `codec:"part,omitempty"` // the time for the cycle ran out
}

// Zone is an availability zone in a cycle.
type Zone struct {
	Name       string     `codec:"n"`
	Mean       float64    `codec:"mean"`
	Overloaded []Overload `codec:"over,omitempty"` // the fullest first
	Rests      string     `codec:"rest,omitempty"` // why nothing moved from or to its hosts
	// Failures counts the moves from its hosts that have failed in a row. LastError is that of the last one.
	Failures  int    `codec:"fail,omitempty"`
	LastError string `codec:"err,omitempty"`
}

// Overload is a host that is too far above the mean of its zone.
type Overload struct {
	HostID structs.HostID `codec:"h"`
	Host   string         `codec:"hn"`
	Load   float64        `codec:"l"`
	Cycles int            `codec:"c"`           // in a row
	Sheds  bool           `codec:"s,omitempty"` // work on it has begun
}

// MoveStatus says how far a move of the rebalancer is.
type MoveStatus string

// The statuses of a move.
const (
	MoveProposed  MoveStatus = "proposed" // it was only computed
	MoveRunning   MoveStatus = "running"
	MoveSucceeded MoveStatus = "succeeded"
	MoveFailed    MoveStatus = "failed"
)

// Move is a migration that the rebalancer has chosen.
type Move struct {
	InstanceID  structs.InstanceID  `codec:"i"`
	Name        string              `codec:"n"`
	Zone        string              `codec:"z"` // of its source
	From        Endpoint            `codec:"from"`
	To          Endpoint            `codec:"to"`
	Live        bool                `codec:"live,omitempty"`
	Reason      string              `codec:"why"`
	CopyGiB     int64               `codec:"gib"`
	Status      MoveStatus          `codec:"s"`
	Error       string              `codec:"err,omitempty"`
	OperationID structs.OperationID `codec:"op,omitempty"` // the migration, and then its confirmation
}

// Endpoint is one of the hosts of a move, with its load before and after.
type Endpoint struct {
	Host   string  `codec:"h"`
	Before float64 `codec:"b"`
	After  float64 `codec:"a"`
}

const rebalanceKey = "rebalance"

var rebalanceTable = state.NewTable("rebalance", func(*Rebalance) []string { return []string{rebalanceKey} })

// GetRebalance returns a copy of the record whose zones and moves may be changed. It is empty before the
// first cycle.
func GetRebalance(r state.Reader) *Rebalance {
	var c Rebalance
	if stored := rebalanceTable.Get(r, rebalanceKey); stored != nil {
		c = *stored
	}
	c.Zones, c.Moves = slices.Clone(c.Zones), slices.Clone(c.Moves)
	return &c
}

// PutRebalance stores the record.
func PutRebalance(tx *state.Txn, v *Rebalance) { rebalanceTable.Put(tx, v) }

// Zone returns the zone with a name, or an empty one that is not part of the record.
func (r *Rebalance) Zone(name string) *Zone {
	if i := slices.IndexFunc(r.Zones, func(z Zone) bool { return z.Name == name }); i >= 0 {
		return &r.Zones[i]
	}
	return &Zone{Name: name}
}
