package instances

import (
	"iter"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// UsageRecord is what usage reports need of an instance whose own record was removed.
type UsageRecord struct {
	structs.Meta
	ID           structs.InstanceID `codec:"id"`
	ProjectID    structs.ProjectID  `codec:"p"`
	Name         string             `codec:"n"`
	Flavor       string             `codec:"f"`
	VCPUs        int                `codec:"cpu"`
	MemoryMiB    int64              `codec:"mem"`
	DiskGiB      int64              `codec:"disk"` // root and ephemeral
	LaunchedAt   structs.Time       `codec:"from"`
	TerminatedAt structs.Time       `codec:"to"`
}

// Instance returns a deleted instance with the fields that the record has.
func (u *UsageRecord) Instance() *Instance {
	ins := &Instance{ID: u.ID, ProjectID: u.ProjectID, Name: u.Name, VM: VMDeleted, LaunchedAt: u.LaunchedAt,
		TerminatedAt: u.TerminatedAt}
	ins.Flavor.Name, ins.Flavor.VCPUs = u.Flavor, u.VCPUs
	ins.Flavor.MemoryMiB, ins.Flavor.RootGiB = u.MemoryMiB, u.DiskGiB
	return ins
}

var usageRecordTable = state.NewTable("usage_records", func(v *UsageRecord) []string { return []string{string(v.ID)} },
	state.NewIndex("project", func(v *UsageRecord, keys *state.Keys) { keys.Add(string(v.ProjectID)) }),
	state.NewIndex("ended", func(v *UsageRecord, keys *state.Keys) {
		keys.Add(state.Ascending(int64(v.TerminatedAt)))
	})).Packed()

// GetUsageRecord returns the record of an instance, or nil.
func GetUsageRecord(r state.Reader, id structs.InstanceID) *UsageRecord {
	return usageRecordTable.Get(r, string(id))
}

// UsageRecords iterates over the records of a project in the order of their ids, from an id on.
func UsageRecords(r state.Reader, p structs.ProjectID, from structs.InstanceID) iter.Seq[*UsageRecord] {
	if from == "" {
		return usageRecordTable.Scan(r, "project", string(p))
	}
	first := state.IDComponent(usageRecordTable, string(from))
	return state.ScanWithin(usageRecordTable, r, "project", []string{string(p)}, first)
}

// OldestUsageRecord returns the record that has ended first, or nil.
func OldestUsageRecord(r state.Reader) *UsageRecord { return usageRecordTable.First(r, "ended") }

// KeepUsage stores the record of a deleted instance, before the instance's own is removed.
func KeepUsage(tx *state.Txn, ins *Instance) {
	if ins.LaunchedAt.IsZero() || !settings.Reached(tx, fsm.FormatKeeping) {
		return
	}
	usageRecordTable.Put(tx, &UsageRecord{ID: ins.ID, ProjectID: ins.ProjectID, Name: ins.Name,
		Flavor: ins.Flavor.Name, VCPUs: ins.Flavor.VCPUs, MemoryMiB: ins.Flavor.MemoryMiB,
		DiskGiB: ins.Flavor.RootGiB + ins.Flavor.EphemeralGiB, LaunchedAt: ins.LaunchedAt,
		TerminatedAt: ins.TerminatedAt})
}

// UsageHorizon says how far back usage reports are complete. There is at most one.
type UsageHorizon struct {
	structs.Meta
	// Since is the time after which no instance has ended whose record is gone.
	Since structs.Time `codec:"since"`
	// Unknown is set from an upgrade, before which records were removed without a trace, until the next UsageForget.
	Unknown bool `codec:"unknown,omitempty"`
}

const usageHorizonKey = "usage"

var usageHorizonTable = state.NewTable("usage_horizon",
	func(*UsageHorizon) []string { return []string{usageHorizonKey} })

func init() {
	settings.OnFormat(fsm.FormatKeeping, func(tx *state.Txn) {
		if !settings.GetClusterSettings(tx).CreatedAt.IsZero() {
			usageHorizonTable.Put(tx, &UsageHorizon{Unknown: true})
		}
	})
}

// GetUsageHorizon returns the horizon, which is zero if no record is gone.
func GetUsageHorizon(r state.Reader) UsageHorizon {
	if h := usageHorizonTable.Get(r, usageHorizonKey); h != nil {
		return *h
	}
	return UsageHorizon{}
}

// UsageForgetRequest removes up to Limit records that have ended before a time.
type UsageForgetRequest struct {
	Before structs.Time `codec:"b"`
	Limit  int          `codec:"l"`
	// Since replaces an unknown horizon.
	Since structs.Time `codec:"s,omitempty"`
}

// UsageForget removes old records, and moves the horizon past them.
var UsageForget = fsm.Register(1140, "usage-forget", func(tx *state.Txn, r *UsageForgetRequest) (fsm.None, error) {
	h := GetUsageHorizon(tx)
	if h.Unknown {
		h.Since, h.Unknown = max(h.Since, r.Since), false
	}
	for range r.Limit {
		u := OldestUsageRecord(tx)
		if u == nil || u.TerminatedAt >= r.Before {
			break
		}
		h.Since = max(h.Since, u.TerminatedAt)
		usageRecordTable.Delete(tx, string(u.ID))
	}
	usageHorizonTable.Put(tx, &h)
	return fsm.None{}, nil
}).Since(fsm.FormatKeeping)
