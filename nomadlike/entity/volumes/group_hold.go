package volumes

import (
	"slices"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// A group snapshot is consistent if no volume acknowledges a write that its snapshot lacks before all
// snapshots are fixed: no write that depends on such a write can then be in any of them.
//
// Volumes without guests get ordinary snapshots first, and must stay without guests. So does a single
// volume with guests. Several such volumes have a JobHeldSnapshot each, and these jobs go through the
// phases together. Hosts end a hold by themselves after HoldLimit, and then report a failure.

// HoldLimit is the longest time for which a group snapshot holds writes. It is below the 30 s after
// which guests give up a request.
const HoldLimit = 20 * time.Second

// Phase is a step of a JobHeldSnapshot.
type Phase string

// Phases, in their order.
const (
	// PhaseWait keeps any job from its host.
	PhaseWait Phase = "wait"
	// PhaseHold ends when no host acknowledges writes.
	PhaseHold Phase = "hold"
	// PhaseFix ends when the data of all snapshots is fixed. Stores may still be copying it.
	PhaseFix Phase = "fix"
	// PhaseRelease ends when all hosts have ended their holds, and found that these had lasted.
	PhaseRelease Phase = "release"
	// PhaseFinish ends with the job.
	PhaseFinish Phase = "finish"
)

var nextPhase = map[Phase]Phase{PhaseWait: PhaseHold, PhaseHold: PhaseFix, PhaseFix: PhaseRelease,
	PhaseRelease: PhaseFinish}

var (
	errGroupSnapshot = publicError(structs.KindUnavailable, "the snapshot of its group has failed")
	errGuestsChanged = publicError(structs.KindConflict, "the volume was attached, detached or moved while the "+
		"snapshot of its group was taken")
)

// holders returns the hosts on which writes are acknowledged.
func (v *Volume) holders() []structs.HostID {
	if v.Shared != "" {
		return v.Involved()
	}
	return []structs.HostID{v.Engine}
}

// advanceSnapshot ends a group snapshot that is being taken, or begins its next phase, if it is time to.
func advanceSnapshot(tx *state.Txn, id string, now structs.Time) {
	s := GetGroupSnapshot(tx, id)
	if s == nil || !s.Taking {
		return
	}
	if s.Failed {
		endSnapshot(tx, s, errGroupSnapshot, now)
		return
	}
	var held []*Volume
	ended, ready := true, true
	for _, part := range slices.Collect(MemberSnapshots(tx, id)) {
		v, i := jobOf(tx, part)
		if slices.Contains(s.Idle, v.ID) && len(v.Hosts) > 0 || i == 0 && v.Jobs[0].holds() &&
			!slices.Equal(v.Jobs[0].Holders, v.holders()) {
			addMessage(tx, v, &Job{Number: part.Job, Kind: JobSnapshot, SnapshotID: part.ID}, errGuestsChanged.Kind,
				errGuestsChanged.Message, errGuestsChanged.Message, now)
			endSnapshot(tx, s, errGroupSnapshot, now)
			return
		}
		if i < 0 {
			continue
		}
		j := &v.Jobs[i]
		held, ended = append(held, v), false
		ready = ready && i == 0 && nextPhase[j.Phase] != "" && len(j.Reported) == len(j.Holders)
	}
	if ended {
		endSnapshot(tx, s, nil, now)
	} else if ready {
		beginPhase(tx, s, held, now)
	}
}

// holds reports whether hosts hold the writes of the job's volume, or are about to.
func (j *Job) holds() bool {
	return j.Phase == PhaseHold || j.Phase == PhaseFix || j.Phase == PhaseRelease
}

func beginPhase(tx *state.Txn, s *GroupSnapshot, held []*Volume, now structs.Time) {
	next := nextPhase[held[0].Jobs[0].Phase]
	for _, v := range held {
		v = v.Copy()
		j := &v.Jobs[0]
		j.Phase, j.Holders, j.Reported = next, v.holders(), nil
		putVolume(tx, v, now)
	}
	if next == PhaseFinish {
		changeGroupSnapshot(tx, s.ID, func(s *GroupSnapshot) { s.Idle = nil })
	}
}

// reportPhase applies the report of a host that it has done a phase, or has failed in any.
func reportPhase(tx *state.Txn, host structs.HostID, o *Outcome, now structs.Time) {
	v, err := edit(tx, o.VolumeID)
	if err != nil || len(v.Jobs) == 0 {
		return
	}
	switch j := &v.Jobs[0]; {
	case j.Number != o.Job || !j.holds() || !slices.Contains(j.Holders, host):
		return
	case o.Error != nil:
		endJob(tx, v, &structs.Error{Kind: o.Error.Kind, Message: o.Error.Message}, now)
	case j.Phase != o.Phase || slices.Contains(j.Reported, host):
		return
	default:
		j.Reported = append(slices.Clip(j.Reported), host)
	}
	dispatch(tx, v, now)
}
