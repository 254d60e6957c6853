// Package moves has the records of the migrations that the leader begins by itself: those of drains and
// of the rebalancer. server/maintenance decides about them, and work/commands has their commands.
package moves

import (
	"iter"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// DrainStatus says how far a drain is.
type DrainStatus string

// The statuses of a drain.
const (
	DrainRunning    DrainStatus = "running"
	DrainCancelling DrainStatus = "cancelling" // it only finishes the moves that have begun
	DrainComplete   DrainStatus = "complete"
	DrainIncomplete DrainStatus = "incomplete"
	DrainCancelled  DrainStatus = "cancelled"
)

// Drain is the last drain of a host.
type Drain struct {
	structs.Meta
	HostID structs.HostID `codec:"h"`
	DrainOptions
	Status    DrainStatus  `codec:"s"`
	Reason    string       `codec:"why,omitempty"` // why it has ended and is not complete
	StartedAt structs.Time `codec:"started"`
	EndedAt   structs.Time `codec:"ended,omitempty"`
}

// DrainOptions are the choices of the administrator, in whose name the operations of a drain run.
type DrainOptions struct {
	NoRestart bool              `codec:"nr,omitempty"`
	Volumes   bool              `codec:"vols,omitempty"`
	Parallel  int               `codec:"par"`
	Deadline  structs.Time      `codec:"dl,omitempty"` // when the drain stops waiting for jobs; 0 for never
	UserID    structs.UserID    `codec:"u,omitempty"`
	ProjectID structs.ProjectID `codec:"p,omitempty"`
	RequestID string            `codec:"req,omitempty"`
}

// Active reports whether the leader works on the drain. d may be nil.
func (d *Drain) Active() bool {
	return d != nil && (d.Status == DrainRunning || d.Status == DrainCancelling)
}

// ItemState says how far a drain is with one item.
type ItemState string

// The states of an item.
const (
	Pending ItemState = "pending" // it waits for its turn
	Waiting ItemState = "waiting" // for an operation or a job
	Moving  ItemState = "moving"
	Done    ItemState = "done" // it does not use the host any more
	Stays   ItemState = "stays"
)

// The ways in which an item moves.
const (
	Live = "live"
	Cold = "cold"
)

// Item is an instance that a drain has found on its host, or a volume whose only copy is there.
type Item struct {
	structs.Meta
	HostID    structs.HostID    `codec:"h"`
	ID        string            `codec:"id"`
	Volume    bool              `codec:"vol,omitempty"`
	Name      string            `codec:"n,omitempty"`
	ProjectID structs.ProjectID `codec:"p"`

	State  ItemState `codec:"s"`
	Reason string    `codec:"why,omitempty"` // why it waits or stays
	Host   string    `codec:"at,omitempty"`  // name of the host that it is on
	Moved  string    `codec:"how,omitempty"` // Live or Cold, after a move has succeeded
	// Job is the job whose budget a cold move needs. While the item is waiting, its slot is asked to leave.
	Job         string              `codec:"job,omitempty"`
	NotLive     string              `codec:"nl,omitempty"` // why its running guest cannot move live
	CopyGiB     int64               `codec:"gib,omitempty"`
	OperationID structs.OperationID `codec:"op,omitempty"` // the last one that the drain has begun for it
}

var (
	drainTable = state.NewTable("drains", func(v *Drain) []string { return []string{string(v.HostID)} },
		state.NewIndex("active", func(v *Drain, keys *state.Keys) {
			if v.Active() {
				keys.Add()
			}
		}))
	itemTable = state.NewTable("drain_items", func(v *Item) []string { return []string{string(v.HostID), v.ID} })
)

// GetDrain returns the last drain of a host, or nil.
func GetDrain(r state.Reader, host structs.HostID) *Drain { return drainTable.Get(r, string(host)) }

// ActiveDrains iterates over the drains that have not ended.
func ActiveDrains(r state.Reader) iter.Seq[*Drain] { return drainTable.Scan(r, "active") }

// Items iterates over the items of a host's drain by id.
func Items(r state.Reader, host structs.HostID) iter.Seq[*Item] {
	return itemTable.Scan(r, "id", string(host))
}

// GetItem returns an item of a host's drain, or nil.
func GetItem(r state.Reader, host structs.HostID, id string) *Item {
	return itemTable.Get(r, string(host), id)
}

// PutDrain stores a drain.
func PutDrain(tx *state.Txn, d *Drain) { drainTable.Put(tx, d) }

// PutItem stores an item, and tells the slot of its instance whether the drain waits for the budget.
func PutItem(tx *state.Txn, it *Item) {
	itemTable.Put(tx, it)
	id := structs.InstanceID(it.ID)
	switch slot := jobs.SlotOf(tx, id); {
	case it.WaitsForJob():
		jobs.SetLeave(tx, id, it.HostID)
	case it.State != Moving && slot != nil && slot.Leave == it.HostID:
		jobs.SetLeave(tx, id, "")
	}
}

// WaitsForJob reports whether the item's slot is to be asked to leave.
func (it *Item) WaitsForJob() bool { return it.State == Waiting && it.Job != "" }

// StartDrain begins the drain of a host. A drain that is active takes the options instead, and tries the
// items again that it has given up.
func StartDrain(tx *state.Txn, host structs.HostID, o DrainOptions, now structs.Time) {
	d := &Drain{HostID: host, DrainOptions: o, Status: DrainRunning, StartedAt: now}
	if old := GetDrain(tx, host); old.Active() && !old.FromBackup(tx) {
		d.StartedAt = old.StartedAt
	} else {
		DeleteDrain(tx, host)
	}
	for _, it := range slices.Collect(Items(tx, host)) {
		if it.State == Stays {
			itemTable.Delete(tx, string(host), it.ID)
		}
	}
	PutDrain(tx, d)
}

// FromBackup reports whether the drain is older than the last restore of the state.
func (d *Drain) FromBackup(r state.Reader) bool { return d.CreateIndex < state.IndexOffset(r) }

// CancelDrain makes the running drain of a host, if it has one, end after its present moves.
func CancelDrain(tx *state.Txn, host structs.HostID) {
	if old := GetDrain(tx, host); old != nil && old.Status == DrainRunning {
		d := *old
		d.Status = DrainCancelling
		PutDrain(tx, &d)
	}
}

// DeleteDrain removes the drain of a host, if it has one.
func DeleteDrain(tx *state.Txn, host structs.HostID) {
	for _, it := range slices.Collect(Items(tx, host)) {
		if slot := jobs.SlotOf(tx, structs.InstanceID(it.ID)); slot != nil && slot.Leave == host {
			jobs.SetLeave(tx, slot.InstanceID, "")
		}
		itemTable.Delete(tx, string(host), it.ID)
	}
	drainTable.Delete(tx, string(host))
}
