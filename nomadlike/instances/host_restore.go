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
		PutHost(tx, h)
	}
	tx.RaiseNum(hostEpochs, int64(tx.Index())) // for hosts that are not in the backup
}
