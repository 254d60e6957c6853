package instances

import (
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// RestoredSession is the session of a host from a backup. Its client may register with any epoch,
// because it may have restarted since the backup.
const RestoredSession = "restored"

// EndedByRestore is the error of an operation that was running in a restored state.
const EndedByRestore = "the cluster's state was restored; look for the guest with `kilonova host orphans`"

// EndHostSessions makes all clients register again and compare their guests with a restored state.
// The log index serves as an epoch that no client has had.
func EndHostSessions(tx *state.Txn) {
	for _, old := range slices.Collect(Hosts(tx)) {
		h := old.Copy()
		h.Session, h.Epoch = RestoredSession, tx.Index()
		// The host may have returned since, and may have a lease now.
		h.Fence, h.ForcedDown = nil, false
		if h.Status == HostDown {
			h.Status, h.StatusReason = HostSuspect, "it has not registered since the state was restored"
		}
		PutHost(tx, h)
		unreportedTable.Put(tx, &unreported{HostID: h.ID, InBackup: true})
	}
	tx.RaiseNum(hostEpochs, int64(tx.Index())) // for hosts that are not in the backup
}

// CancelExpiries keeps a restored state from destroying guests by itself: those of soft-deleted and
// shelved instances, kept orphans, and those that moves have left.
// They may have been put back into use since.
func CancelExpiries(tx *state.Txn) {
	for _, old := range slices.Collect(AllInstances(tx)) {
		if old.VM == VMSoftDeleted || old.VM == VMShelved {
			ins := old.Copy()
			ins.DeletedAt, ins.ShelvedAt = 0, 0
			PutInstance(tx, ins)
		}
		c := GetClaim(tx, old.ID, old.HostID)
		if old.VM == VMShelved && c != nil && settings.Reached(tx, fsm.FormatGuests) {
			SetPresence(tx, c, Unverified)
		}
	}
	for _, old := range slices.Collect(Orphans(tx)) {
		if old.LeftByMove {
			o := *old
			o.LeftByMove, o.Remove = false, false
			PutOrphan(tx, &o)
		}
	}
	for _, old := range slices.Collect(KeptOrphans(tx)) {
		o := *old
		o.Kept = new(*old.Kept)
		o.Kept.Until = 0
		PutOrphan(tx, &o)
	}
}

// unreported is a host that has not listed its guests since the state was restored. It may have a
// newer guest of any instance in the backup.
type unreported struct {
	structs.Meta
	HostID   structs.HostID `codec:"h"`
	InBackup bool           `codec:"b"`
}

var unreportedTable = state.NewTable("unreported_hosts",
	func(v *unreported) []string { return []string{string(v.HostID)} })

// Unreported reports whether a host has yet to list its guests to a restored state.
func Unreported(r state.Reader, id structs.HostID) bool {
	return unreportedTable.Get(r, string(id)) != nil
}

// ExpectReport marks a new host of a restored state as unreported. It may have joined after the
// backup was taken.
func ExpectReport(tx *state.Txn, id structs.HostID) {
	if state.IndexOffset(tx) > 0 {
		unreportedTable.Put(tx, &unreported{HostID: id})
	}
}

// SetReported records that a host has listed its guests, or never will.
func SetReported(tx *state.Txn, id structs.HostID) { unreportedTable.Delete(tx, string(id)) }

// AwaitedHost returns an unreported host of the backup that is not known to be off, or nil.
func AwaitedHost(r state.Reader) *Host {
	for u := range unreportedTable.All(r) {
		if h := GetHost(r, u.HostID); u.InBackup && h != nil && h.Fence == nil {
			return h
		}
	}
	return nil
}

// FromBackup reports whether the instance is older than the last restore of the state.
func (i *Instance) FromBackup(r state.Reader) bool { return i.CreateIndex < state.IndexOffset(r) }

// RaiseGeneration begins the next generation. The first time after a restore, it keeps the present
// one, because the lost history may have used the following ones for other guests.
func (i *Instance) RaiseGeneration(r state.Reader) {
	if i.FromBackup(r) && i.BackupGeneration == nil {
		i.BackupGeneration = new(i.Generation)
	}
	i.Generation++
}

// newerThanBackup reports whether a guest is from the history that a restore has lost, although its
// instance has reached the same generation again.
func newerThanBackup(r state.Reader, ins *Instance, host structs.HostID, g Guest) bool {
	return ins.BackupGeneration != nil && g.Generation > *ins.BackupGeneration && Unreported(r, host) &&
		GetClaim(r, ins.ID, host) == nil
}

// RestoredResize returns an instance's migration between two hosts if it has been waiting for its
// confirmation since before a restore, or nil. The lost history may have removed either guest.
func RestoredResize(r state.Reader, id structs.InstanceID) *Migration {
	ins := GetInstance(r, id)
	if ins == nil {
		return nil
	}
	if m := OpenMigration(r, ins); m.Open() && ins.VM == VMResized && m.SourceID != m.DestID &&
		m.CreateIndex < state.IndexOffset(r) {
		return m
	}
	return nil
}
