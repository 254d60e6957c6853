package volumes

import (
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// The data of a volume can be larger than its record: a growth that was given up may have happened, and
// a restore forgets later ones. Its clones and backups would then be too small for it.

// doubtSize has the volume measured as soon as its host can.
func (v *Volume) doubtSize(r state.Reader) { v.Unmeasured = settings.Reached(r, fsm.FormatStores) }

// measureIfNeeded adds the job that doubtSize has asked for, if it can run now.
func (v *Volume) measureIfNeeded(r state.Reader) {
	if v.Unmeasured && v.Doubt == nil && !v.NoData && v.Status != Deleting && v.canWork(r) {
		v.Unmeasured = false
		v.enqueue(Job{Kind: JobMeasure})
	}
}

// measured keeps the doubt if the host was lost, and takes a volume without data out of use. Report has
// taken the size.
func measured(tx *state.Txn, v *Volume, _ *Job, err *structs.Error, _ structs.Time) {
	switch {
	case err == nil:
	case err.Kind != structs.KindNotFound:
		v.Unmeasured = !v.canWork(tx)
	case v.Shared != "":
		v.Status, v.NoData = Error, true
	default: // an operator may know of a copy on another host
		v.Status, v.Doubt = Error, &Doubt{Refuted: true}
	}
}

// Suspect has a volume measured whose data a host has not found. It ignores a missing volume.
func Suspect(tx *state.Txn, id structs.VolumeID, now structs.Time) {
	if v, err := edit(tx, id); err == nil && settings.Reached(tx, fsm.FormatStores) {
		v.doubtSize(tx)
		dispatch(tx, v, now)
	}
}
