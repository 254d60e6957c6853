package operation

import (
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// The effects of steps on the presence of the guest on their host. Like the tables, they are rules
// of the log.
var (
	// findsGuest has the steps that succeed only if the host has the guest.
	findsGuest = []instances.StepName{instances.StepStart, instances.StepReboot, instances.StepStop,
		instances.StepPowerOff, instances.StepRebuild, instances.StepHalt, instances.StepArrive, instances.StepVerify}
	// makesGuest has the steps that create a guest which is about to start.
	makesGuest = []instances.StepName{instances.StepImport, instances.StepSpawn}
)

// Presence returns what is known about the guest on a host, given what was known before the
// operation. Every step that was sent to the host may have taken effect, even if it has
// failed or is not reported yet. For an operation that is cut off, pass its last running state.
func Presence(op *instances.Operation, host structs.HostID, before instances.Presence) instances.Presence {
	t := tableOf(op)
	if op.SourceID != "" && op.SourceID == op.DestID { // a resize on one host has one guest
		return before
	}
	p := before
	if t.Moves != "" && host == op.DestID {
		p = instances.Absent
	}
	for _, r := range op.History {
		if r.HostID == host {
			p = afterStep(p, t.step(r.Step, r.Undo), r.Error == "")
		}
	}
	if op.HostID == host {
		for _, s := range Run(op) {
			p = afterStep(p, s, false)
		}
	}
	return afterDecision(op, host, p)
}

// afterStep returns the presence after an attempt at a step. ok is false if the result is unknown.
func afterStep(p instances.Presence, s Step, ok bool) instances.Presence {
	switch {
	case s.Removes && ok:
		return instances.Absent
	case s.Removes && p != instances.Candidate, s.Name == instances.StepPrepare:
		return instances.Uncertain
	case slices.Contains(makesGuest, s.Name):
		return instances.Candidate
	case ok && slices.Contains(findsGuest, s.Name):
		return instances.Present
	case s.Name == instances.StepVerify && p == instances.Present:
		return instances.Unverified
	}
	return p
}

// afterDecision applies what the engine has decided about the guest on a host: that it is the
// instance's guest now, or that it is given up.
func afterDecision(op *instances.Operation, host structs.HostID, p instances.Presence) instances.Presence {
	moves := tables[op.Kind].Moves
	switch {
	case host == op.OwnerID && p == instances.Candidate:
		return instances.Present
	case host == op.OwnerID && p == instances.Absent: // a live migration has arrived, unverified
		return instances.Uncertain
	case host == op.OwnerID:
		return p
	case host == op.SourceID && moves == instances.MigrationLive && op.OwnerID != "":
		return instances.Absent
	case host == op.SourceID && p == instances.Uncertain && op.Status == instances.OpSucceeded:
		return instances.Absent // its host is to finish the removal
	case p != instances.Candidate || moves == "" || host == op.DestID && needsDestination(op):
		return p
	case HasCopy(op) && slices.Contains(op.Lost, host):
		return instances.Uncertain // its lease has stopped it
	}
	return instances.Absent // the engine goes on without the candidate only if that cannot be running
}

// needsDestination reports whether a move has yet to complete or undo its steps on the destination.
func needsDestination(op *instances.Operation) bool {
	return !op.Status.Final() && op.Step != instances.StepReturn
}

// HasCopy reports whether the destination of a cold move has received the complete disks.
func HasCopy(op *instances.Operation) bool {
	return slices.ContainsFunc(op.History, func(r instances.StepRecord) bool {
		return r.Step == instances.StepImport && r.Error == ""
	})
}
