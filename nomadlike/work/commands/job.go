package commands

import (
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// trackBoot tells the slot of an instance about the beginning or the end of an operation that boots its
// guest again. A host may report checks of the old guest between the two.
func trackBoot(tx *state.Txn, op *instances.Operation) {
	if Boots(op) {
		jobs.Booting(tx, op.InstanceID)
	}
	if op.Kind == instances.OpRebuild || op.Kind == instances.OpEvacuate {
		jobs.LoseDisk(tx, op.InstanceID, "its instance was rebuilt or evacuated")
	}
	if op.Kind == instances.OpRevertResize {
		jobs.LoseDisk(tx, op.InstanceID, "its resize was reverted")
	}
	if op.Kind == instances.OpRebuild || (op.Kind == instances.OpEvacuate && op.Status == instances.OpSucceeded) {
		jobs.SetFound(tx, op.InstanceID, nil)
	}
}

// Boots reports whether checks of a guest before an operation say nothing about the guest after it. An
// operation that has had no host yet has left the guest alone.
func Boots(op *instances.Operation) bool {
	if op.Step == instances.StepPlace && len(op.AvoidHosts) == 0 {
		return false
	}
	switch op.Kind {
	case instances.OpStart, instances.OpSoftReboot, instances.OpHardReboot, instances.OpRebuild, instances.OpResize,
		instances.OpMigrate, instances.OpRevertResize, instances.OpEvacuate, instances.OpUnshelve,
		instances.OpUnshelveHere, instances.OpUnrescue, instances.OpRestore, instances.OpResume, instances.OpUnpause:
		return true
	}
	return false
}

// interrupts fails the slot of a batch guest that is off and has not shut down by itself, and reports
// whether it did so.
func interrupts(tx *state.Txn, s instances.InstanceSync) bool {
	if s.LeaseEnded {
		return jobs.Interrupt(tx, s.InstanceID, "its host stopped it at the end of a lease, or has rebooted")
	}
	return s.Cut && jobs.Interrupt(tx, s.InstanceID, "its guest has lost its power")
}

// HealthReport has a verdict about the checks of an instance.
type HealthReport struct {
	InstanceID structs.InstanceID `codec:"i"`
	Boot       uint64             `codec:"b"`
	Failure    string             `codec:"f,omitempty"` // "" if all checks pass
}

// HealthRequest has the verdicts of a host.
type HealthRequest struct {
	HostID  structs.HostID `codec:"h"`
	Epoch   uint64         `codec:"e"`
	Reports []HealthReport `codec:"r"`
}

// JobHealth takes in the verdicts of checks.
var JobHealth = fsm.Register(386, "job-health", func(tx *state.Txn, r *HealthRequest) (fsm.None, error) {
	if err := checkSession(tx, r.HostID, r.Epoch); err != nil {
		return fsm.None{}, err
	}
	for _, h := range r.Reports {
		jobs.RecordHealth(tx, r.HostID, h.InstanceID, h.Boot, h.Failure)
	}
	return fsm.None{}, nil
})

// ExitRequest has the exit code of a guest in a run. An instance that is in none is KindNotFound.
type ExitRequest struct {
	InstanceID structs.InstanceID `codec:"i"`
	Code       int                `codec:"c"`
}

// News reports whether JobExit would change the state, so that a guest cannot fill the log. It returns
// KindConflict if the guest has reported another code.
func (r *ExitRequest) News(rd state.Reader) (bool, error) {
	switch s := jobs.SlotOf(rd, r.InstanceID); {
	case s == nil || s.Run == 0:
		return false, errNoRun
	case s.ExitCode != nil && *s.ExitCode != r.Code:
		return false, structs.Errorf(structs.KindConflict, "the exit code is already %d", *s.ExitCode)
	default:
		return s.ExitCode == nil, nil
	}
}

var errNoRun = structs.Errorf(structs.KindNotFound, "the instance belongs to no batch job")

// JobExit takes in an exit code.
var JobExit = fsm.Register(387, "job-exit", func(tx *state.Txn, r *ExitRequest) (fsm.None, error) {
	if !jobs.RecordExit(tx, r.InstanceID, r.Code) {
		return fsm.None{}, errNoRun
	}
	return fsm.None{}, nil
})
