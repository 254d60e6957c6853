package instances

import (
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/state"
)

// RestoredSession is the session of a host from a backup. Its client may register with any epoch,
// because it may have restarted since the backup.
const RestoredSession = "restored"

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
	}
	tx.RaiseNum(hostEpochs, int64(tx.Index())) // for hosts that are not in the backup
}

// CancelExpiries keeps the leader from destroying the guests of soft-deleted and shelved instances
// of a restored state. Their owners may have put them back into use since.
func CancelExpiries(tx *state.Txn) {
	for _, old := range slices.Collect(AllInstances(tx)) {
		if old.VM == VMSoftDeleted || old.VM == VMShelved {
			ins := old.Copy()
			ins.DeletedAt, ins.ShelvedAt = 0, 0
			PutInstance(tx, ins)
		}
	}
}
