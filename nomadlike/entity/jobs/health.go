package jobs

import (
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// The functions of this file are parts of the commands by which hosts report.

// Health is what the host has reported of the checks of a slot.
type Health struct {
	// Boot rises when the guest boots or the checks change. Reports for an older number are ignored.
	Boot    uint64           `codec:"b,omitempty"`
	Verdict networks.Verdict `codec:"v,omitempty"`
	Failure string           `codec:"f,omitempty"`
}

// Passes reports whether the slot has passed all checks of its group, which may have none.
func (s *Slot) Passes(g *Group) bool {
	return len(g.Checks) == 0 || s.Health.Verdict == networks.Passing
}

// maxFailure limits the bytes of Health.Failure.
const maxFailure = 200

// RecordHealth takes in what a host has found about the checks of an instance. failure is "" if all pass.
func RecordHealth(tx *state.Txn, host structs.HostID, id structs.InstanceID, boot uint64, failure string) {
	s, ins := SlotOf(tx, id), instances.GetInstance(tx, id)
	h := Health{boot, networks.Passing, strings.ToValidUTF8(failure[:min(len(failure), maxFailure)], "")}
	if failure != "" {
		h.Verdict = networks.Failing
	}
	if s == nil || ins == nil || ins.HostID != host || s.Health.Boot != boot || s.Health == h {
		return
	}
	if s.Run > 0 && s.Health.Verdict == networks.Failing { // an interrupted attempt must not go on
		return
	}
	s.change(tx, func(s *Slot) {
		if s.Health = h; failure != "" && s.Guest == GuestHealthy {
			s.Guest = GuestRunning
			if s.State == SlotAvailable {
				s.State, s.Reason = SlotUnhealthy, h.Failure
			}
		}
	})
}

// Booting clears the health of an instance whose guest begins or has ended a start, reboot, rebuild or
// cold move. That also ends TaskReboot, so a new leader does not repeat it.
func Booting(tx *state.Txn, id structs.InstanceID) {
	if s := SlotOf(tx, id); s != nil && s.Run == 0 {
		s.change(tx, func(s *Slot) {
			if s.Health = (Health{Boot: s.Health.Boot + 1}); s.Guest == GuestHealthy {
				s.Guest = GuestOff
			}
			if s.State == SlotAvailable || s.Task == TaskReboot {
				s.State = SlotStarting
			}
			if s.Task == TaskReboot {
				s.Task, s.Linger = NoTask, false
			}
		})
	}
}

// RecordExit takes in the exit code that the guest of an instance in a run reports. The first one counts.
// It returns false if the instance is in no run.
func RecordExit(tx *state.Txn, id structs.InstanceID, code int) bool {
	s := SlotOf(tx, id)
	if s == nil || s.Run == 0 {
		return false
	}
	if s.ExitCode == nil {
		s.change(tx, func(s *Slot) { s.ExitCode = &code })
	}
	return true
}

// Interrupt records that a host has stopped a guest which has not ended by itself. It returns false if the
// instance is in no run, and so may be started again.
func Interrupt(tx *state.Txn, id structs.InstanceID, why string) bool {
	s := SlotOf(tx, id)
	if s == nil || s.Run == 0 {
		return false
	}
	s.change(tx, func(s *Slot) { s.Health.Verdict, s.Health.Failure = networks.Failing, why })
	return true
}
