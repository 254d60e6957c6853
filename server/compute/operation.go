package compute

import (
	"cmp"
	"context"
	"strconv"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/whatif"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/operation"
	"github.com/kilonova-cloud/kilonova/server/image/signature"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// The methods that begin an operation return when it is recorded. Hosts execute it afterwards. The
// state machine refuses an operation that the instance's lock or state does not allow, with
// KindConflict and Nova's message.

// Start powers an instance on.
func (s *Service) Start(ctx context.Context, caller policy.Caller, id structs.InstanceID) error {
	return s.begin(ctx, caller, RuleStart, id, instances.OpStart)
}

// Stop shuts an instance's guest down and powers it off.
func (s *Service) Stop(ctx context.Context, caller policy.Caller, id structs.InstanceID) error {
	return s.begin(ctx, caller, RuleStop, id, instances.OpStop)
}

// Reboot restarts an instance: a soft reboot asks the guest, a hard one resets it.
func (s *Service) Reboot(ctx context.Context, caller policy.Caller, id structs.InstanceID, hard bool) error {
	if hard {
		return s.begin(ctx, caller, RuleReboot, id, instances.OpHardReboot)
	}
	return s.begin(ctx, caller, RuleReboot, id, instances.OpSoftReboot)
}

// Pause stops the processors of a guest, which stays in the memory of its host.
func (s *Service) Pause(ctx context.Context, caller policy.Caller, id structs.InstanceID) error {
	return s.begin(ctx, caller, RulePause, id, instances.OpPause)
}

// Unpause continues a paused instance.
func (s *Service) Unpause(ctx context.Context, caller policy.Caller, id structs.InstanceID) error {
	return s.begin(ctx, caller, RuleUnpause, id, instances.OpUnpause)
}

// Suspend saves an instance's memory to disk and powers it off.
func (s *Service) Suspend(ctx context.Context, caller policy.Caller, id structs.InstanceID) error {
	rd, ins, err := s.Instance(ctx, caller, RuleSuspend, id)
	if err != nil {
		return err
	}
	if err := commands.CheckMemoryCanMove(rd, ins, "suspend"); err != nil {
		return err
	}
	return s.start(ctx, caller, newOperation(caller, ins, instances.OpSuspend))
}

// Resume continues a suspended instance.
func (s *Service) Resume(ctx context.Context, caller policy.Caller, id structs.InstanceID) error {
	return s.begin(ctx, caller, RuleResume, id, instances.OpResume)
}

// CrashDump makes a guest write a crash dump, by an NMI.
func (s *Service) CrashDump(ctx context.Context, caller policy.Caller, id structs.InstanceID) error {
	return s.begin(ctx, caller, RuleCrashDump, id, instances.OpCrashDump)
}

// Delete deletes an instance. It can be restored for Options.ReclaimAfter if it has run on a host.
func (s *Service) Delete(ctx context.Context, caller policy.Caller, id structs.InstanceID) error {
	_, ins, err := s.Instance(ctx, caller, RuleDelete, id)
	if err != nil {
		return err
	}
	kind := instances.OpDelete
	if s.ReclaimAfter > 0 && !ins.LaunchedAt.IsZero() && ins.HostID != "" && ins.VM != instances.VMSoftDeleted {
		kind = instances.OpSoftDelete
	}
	return s.start(ctx, caller, newOperation(caller, ins, kind))
}

// ForceDelete deletes an instance at once, also one that could still be restored.
func (s *Service) ForceDelete(ctx context.Context, caller policy.Caller, id structs.InstanceID) error {
	return s.begin(ctx, caller, RuleForceDelete, id, instances.OpDelete)
}

// Restore brings back a deleted instance that was not reclaimed yet.
func (s *Service) Restore(ctx context.Context, caller policy.Caller, id structs.InstanceID) error {
	return s.begin(ctx, caller, RuleRestore, id, instances.OpRestore)
}

// Rescue boots an instance from another image, with its own disks attached. imageID "" is the image
// that the instance was built from. password is for the administrator of the rescue system.
// rootVolume allows it for an instance that boots from a volume.
func (s *Service) Rescue(ctx context.Context, caller policy.Caller, id structs.InstanceID,
	imageID, password string, rootVolume bool) error {
	rd, ins, err := s.Instance(ctx, caller, RuleRescue, id)
	if err != nil {
		return err
	}
	if ins.Flavor.RootOnVolume {
		if !rootVolume {
			return invalid("Instance %s cannot be rescued: Cannot rescue a volume-backed instance "+
				"before compute API version 2.87", id)
		}
		if imageID = cmp.Or(imageID, RootImageID(rd, id)); imageID == "" {
			return invalid("Instance %s cannot be rescued: its root volume names no image (want rescue_image_ref)", id)
		}
	}
	op := newOperation(caller, ins, instances.OpRescue)
	op.Args.ImageID = ins.ImageID
	op.Args.Secret = password
	if imageID != "" {
		img, err := s.bootableImage(ctx, caller, imageID, ins)
		if err != nil {
			return err
		}
		if err := checkHyperVRescue(ins, img.Properties); err != nil {
			return err
		}
		op.Args.ImageID, op.Args.Boot = img.ID, new(instances.BootImagesOf(img.Properties))
	}
	return s.start(ctx, caller, op)
}

// Unrescue boots a rescued instance from its own disk again.
func (s *Service) Unrescue(ctx context.Context, caller policy.Caller, id structs.InstanceID) error {
	return s.begin(ctx, caller, RuleUnrescue, id, instances.OpUnrescue)
}

// SetPassword changes the password of the guest's administrator. It returns KindConflict if that
// fails within Options.PasswordWait.
func (s *Service) SetPassword(ctx context.Context, caller policy.Caller, id structs.InstanceID, password string) error {
	_, ins, err := s.Instance(ctx, caller, RuleSetPassword, id)
	if err != nil {
		return err
	}
	op := newOperation(caller, ins, instances.OpSetPassword)
	op.Args.Secret = password
	if err := s.start(ctx, caller, op); err != nil {
		return err
	}
	ended := awaitOperation(ctx, s.core, op.ID, s.PasswordWait, hasEnded)
	if ended == nil || ended.Status != instances.OpFailed {
		return nil
	}
	reason := "the guest needs a running guest agent"
	if caller.IsAdmin() { // the host's words may name its paths
		reason = ended.Error
	}
	return conflict("Failed to set admin password on %s because %s", ins.ID, reason)
}

func hasEnded(op *instances.Operation) bool { return op.Status.Final() }

// awaitOperation returns an operation as soon as done accepts it, or nil after the time limit.
func awaitOperation(ctx context.Context, core nomadlike.Core, id structs.OperationID, limit time.Duration,
	done func(*instances.Operation) bool) *instances.Operation {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for {
		watch := state.NewWatchSet()
		if op := instances.GetOperation(core.Stale().Watching(watch), id); op != nil && done(op) {
			return op
		}
		if watch.Wait(ctx) != nil {
			return nil
		}
	}
}

// InjectNetworkInfo has no effect, as with Nova's libvirt driver: guests get their network
// configuration in other ways. It only checks that the instance could be changed.
func (s *Service) InjectNetworkInfo(ctx context.Context, caller policy.Caller, id structs.InstanceID) error {
	_, ins, err := s.Instance(ctx, caller, RuleInjectNetwork, id)
	switch {
	case err != nil:
		return err
	case ins.Locked && !caller.IsAdmin():
		return conflict("Instance %s is locked", ins.ID)
	case ins.HostID == "":
		return conflict("Instance %s is not ready", ins.ID)
	}
	return nil
}

// ResetState sets an instance's state to active or error, and cancels its operation.
func (s *Service) ResetState(ctx context.Context, caller policy.Caller, id structs.InstanceID,
	vm instances.VMState) error {
	return s.reset(ctx, caller, &instances.InstanceResetRequest{ID: id, VM: vm})
}

func (s *Service) reset(ctx context.Context, caller policy.Caller, r *instances.InstanceResetRequest) error {
	_, ins, err := s.Instance(ctx, caller, RuleResetState, r.ID)
	if err != nil {
		return err
	}
	r.ID, r.Now = ins.ID, s.Time()
	r.Action = newOperation(caller, ins, instances.OpResetState)
	_, err = commands.InstanceReset.Propose(ctx, s.core, r)
	return err
}

type slotKey struct{}

// InSlot returns a context in which operations begin only while the slot of a job is unchanged, and in
// which Create gives its only instance to the slot. Otherwise the error is one of structs.IsChanged.
func InSlot(ctx context.Context, slot instances.SlotRef) context.Context {
	return context.WithValue(signature.InAHurry(ctx), slotKey{}, &slot)
}

func slotOf(ctx context.Context) *instances.SlotRef {
	slot, _ := ctx.Value(slotKey{}).(*instances.SlotRef)
	return slot
}

type simulationKey struct{}

// InSimulation returns a context in which operations on existing instances make all their checks, and then
// begin in a simulation instead of the cluster.
func InSimulation(ctx context.Context, sim *whatif.Simulation) context.Context {
	return context.WithValue(ctx, simulationKey{}, sim)
}

// begin starts an operation without arguments.
func (s *Service) begin(ctx context.Context, caller policy.Caller, rule *policy.Rule, id structs.InstanceID,
	kind instances.OperationKind) error {
	_, ins, err := s.Instance(ctx, caller, rule, id)
	if err != nil {
		return err
	}
	return s.start(ctx, caller, newOperation(caller, ins, kind))
}

// newOperation returns the record of an operation that the caller requests.
func newOperation(caller policy.Caller, ins *instances.Instance, kind instances.OperationKind) instances.Operation {
	return instances.Operation{ID: structs.OperationID(nomadlike.NewClusteredUUID()), InstanceID: ins.ID,
		ProjectID: caller.ProjectID, UserID: caller.UserID, RequestID: caller.RequestID, Kind: kind,
		Args: instances.OperationArgs{StopTimeout: stopTimeout(ins)}}
}

// maxStopTimeout limits the seconds that an image can ask for, because the instance is busy meanwhile.
const maxStopTimeout = 3600

// stopTimeout returns the seconds that the instance's image asks for to shut down; 0 if it does not.
func stopTimeout(ins *instances.Instance) int64 {
	seconds, err := strconv.ParseInt(ins.ImageProps["os_shutdown_timeout"], 10, 64)
	if err != nil || seconds < 0 {
		return 0
	}
	return min(max(seconds, 1), maxStopTimeout)
}

func (s *Service) start(ctx context.Context, caller policy.Caller, op instances.Operation) error {
	return s.propose(ctx, caller, &instances.OperationCreateRequest{Operation: op})
}

// propose commits a request for an operation, after it has set the fields that all requests share.
// It waits for changes of devices, which have no task state that a client could wait for.
func (s *Service) propose(ctx context.Context, caller policy.Caller, req *instances.OperationCreateRequest) error {
	var proposer fsm.Proposer = s.core
	sim, simulated := ctx.Value(simulationKey{}).(*whatif.Simulation)
	if simulated {
		proposer = sim
	}
	s.setDataSize(req)
	commit := func() error {
		req.Admin, req.Now, req.Slot = caller.IsAdmin(), s.Time(), slotOf(ctx)
		_, err := commands.OperationCreate.Propose(ctx, proposer, req)
		return err
	}
	// The keeper of jobs must not wait, and tries again by itself.
	if t := operation.Of(req.Operation.Kind); t == nil || t.Allow.AnyTask || slotOf(ctx) != nil || simulated {
		return commit()
	}
	return s.inTurn(ctx, req.Operation.InstanceID, commit)
}

// setDataSize records how much data an operation copies.
func (s *Service) setDataSize(req *instances.OperationCreateRequest) {
	rd, op := s.core.Stale(), &req.Operation
	ins := instances.GetInstance(rd, op.InstanceID)
	if ins == nil { // the state machine refuses the request
		return
	}
	image := op.Args.ImageID
	if req.Rebuild != nil {
		image = cmp.Or(image, req.Rebuild.ImageID)
	}
	op.Args.DataGiB = operation.DataGiB(rd, op.Kind, ins, image)
}
