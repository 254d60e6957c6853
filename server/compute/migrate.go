package compute

import (
	"context"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/operation"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// Resize moves an instance to another flavor. It keeps the old disk until ConfirmResize or
// RevertResize. flavorID may be a URL that ends with the id; diskConfig is AUTO, MANUAL or "" to
// keep the present value.
func (s *Service) Resize(ctx context.Context, caller policy.Caller, id structs.InstanceID, flavorID,
	diskConfig string) error {
	return s.resize(ctx, caller, id, flavorID, diskConfig, false)
}

// ResizeStopped is Resize for a stopped instance, and needs no ConfirmResize.
func (s *Service) ResizeStopped(ctx context.Context, caller policy.Caller, id structs.InstanceID,
	flavorID string) error {
	if _, _, err := s.Instance(ctx, caller, RuleConfirmResize, id); err != nil {
		return err
	}
	return s.resize(ctx, caller, id, flavorID, "", true)
}

func (s *Service) resize(ctx context.Context, caller policy.Caller, id structs.InstanceID, flavorID,
	diskConfig string, confirm bool) error {
	rd, ins, err := s.Instance(ctx, caller, RuleResize, id)
	if err != nil {
		return err
	}
	if diskConfig == "AUTO" && strings.EqualFold(ins.ImageProps["auto_disk_config"], "disabled") {
		return invalid("Requested image %s has automatic disk resize disabled.", ins.ImageID)
	}
	f, err := usableFlavor(caller, rd, flavorID)
	if err != nil {
		return err
	}
	f = f.Copy()
	f.RootOnVolume = ins.Flavor.RootOnVolume
	switch {
	case f.ID == ins.Flavor.ID && f.CreatedAt == ins.Flavor.CreatedAt:
		return invalid("When resizing, instances must change flavor!")
	case f.RootGiB == 0 && ins.Flavor.LocalRootGiB() != 0:
		return invalid("Server disk was unable to be resized because: Resize to zero disk flavor is not allowed.")
	case ins.ImageMinDisk > f.RootGiB && f.RootGiB > 0:
		return diskTooSmall(f.RootGiB*gibibyte, ins.ImageMinDisk*gibibyte)
	case ShrinksDisk(&ins.Flavor, f):
		return invalid("Unable to resize disk down: choose a flavor with a root disk of at least %d GiB and an "+
			"ephemeral disk of at least %d GiB.", ins.Flavor.LocalRootGiB(), ins.Flavor.EphemeralGiB)
	case minMemory(rd, ins) > f.MemoryMiB:
		return invalid("Flavor's memory is too small for requested image.")
	}
	img := images.GetImage(rd, ins.ImageID)
	if img != nil && ins.Flavor.RootGiB == 0 && f.RootGiB > 0 && img.VirtualSize > f.RootGiB*gibibyte {
		return diskTooSmall(f.RootGiB*gibibyte, img.VirtualSize) // the disk is as large as the image
	}
	if err := checkHardware(rd, f.HardwareInput(ins.ImageProps)); err != nil {
		return err
	}
	if err := checkHyperVKeys(ins, f, ins.ImageProps, hyperVGeneration(ins)); err != nil {
		return err
	}
	op := newOperation(caller, ins, instances.OpResize)
	op.Args.NewFlavor, op.Args.SameHost, op.Args.Confirm = f, s.ResizeToSameHost, confirm
	return s.move(ctx, caller, op, diskConfig)
}

// ShrinksDisk reports whether a flavor has a smaller local disk than that of an instance, which no resize allows.
func ShrinksDisk(from, to *instances.Flavor) bool {
	return to.RootGiB < from.LocalRootGiB() || to.EphemeralGiB < from.EphemeralGiB
}

// ConfirmResize ends a resize or a cold migration: it deletes the disk on the old host.
func (s *Service) ConfirmResize(ctx context.Context, caller policy.Caller, id structs.InstanceID) error {
	return s.begin(ctx, caller, RuleConfirmResize, id, instances.OpConfirmResize)
}

// RevertResize takes an instance back to its old host and flavor.
func (s *Service) RevertResize(ctx context.Context, caller policy.Caller, id structs.InstanceID) error {
	return s.begin(ctx, caller, RuleRevertResize, id, instances.OpRevertResize)
}

// Migrate moves an instance to another host with its guest powered off. host is a name or "" for
// any.
func (s *Service) Migrate(ctx context.Context, caller policy.Caller, id structs.InstanceID, host string) error {
	rd, ins, err := s.Instance(ctx, caller, RuleMigrate, id)
	if err != nil {
		return err
	}
	op := newOperation(caller, ins, instances.OpMigrate)
	op.Args.Pin, err = destination(caller, rd, ins, ruleMigrateHost, host,
		invalid("Cannot migrate to the host where the server exists."))
	if err != nil {
		return err
	}
	return s.move(ctx, caller, op, "")
}

// LiveMigrateSpec describes a live migration.
type LiveMigrateSpec struct {
	Host           string // name; "" is any
	Force          bool   // needs a host; the scheduler checks it all the same, to protect its instances
	BlockMigration bool   // copy the disks
}

// LiveMigrate moves an instance to another host while its guest runs. WaitForPreCheck tells whether
// the hosts accept the migration.
func (s *Service) LiveMigrate(ctx context.Context, caller policy.Caller, id structs.InstanceID,
	spec LiveMigrateSpec) (structs.OperationID, error) {
	rd, ins, err := s.Instance(ctx, caller, RuleLiveMigrate, id)
	if err != nil {
		return "", err
	}
	if err := checkForce(spec.Force, spec.Host); err != nil {
		return "", err
	}
	if err := commands.CheckMemoryCanMove(rd, ins, "live-migration"); err != nil {
		return "", err
	}
	op := newOperation(caller, ins, instances.OpLiveMigrate)
	op.Args.BlockMigration = spec.BlockMigration
	op.Args.Pin, err = destination(caller, rd, ins, ruleLiveMigrateHost, spec.Host,
		invalid("Unable to migrate instance (%s) to current host (%s).", ins.ID, ins.Host))
	if err != nil {
		return "", err
	}
	return op.ID, s.move(ctx, caller, op, "")
}

// MoveRequest returns the request by which the leader begins a migration, its confirmation or a stop in
// the name of a user. It passes the lock, needs the instance unchanged, and authorizes nothing.
func MoveRequest(rd state.Reader, by policy.Caller, ins *instances.Instance, kind instances.OperationKind,
	now structs.Time) *instances.OperationCreateRequest {
	op := newOperation(by, ins, kind)
	op.Args.BlockMigration = kind == instances.OpLiveMigrate
	op.Args.DataGiB = operation.DataGiB(rd, kind, ins, "")
	return &instances.OperationCreateRequest{Operation: op, Migration: structs.MigrationID(nomadlike.NewUUID()),
		Admin: true, IfIndex: ins.ModifyIndex, Now: now}
}

const preCheckTimeout = 30 * time.Second

// WaitForPreCheck waits until the hosts have checked a live migration, for at most 30 seconds. It
// returns an error if they refuse the migration, and nil if it goes on.
func (s *Service) WaitForPreCheck(ctx context.Context, id structs.OperationID) error {
	op := awaitOperation(ctx, s.core, id, preCheckTimeout, func(op *instances.Operation) bool {
		return op.Status != instances.OpRunning || op.Step != instances.StepPlace &&
			op.Step != instances.StepCheckDestination && op.Step != instances.StepCheckSource
	})
	if op != nil && op.Status == instances.OpFailed {
		return invalid("Migration pre-check error: %s", op.Error)
	}
	return nil // the record of the migration shows how it ends
}

// EvacuateSpec describes an evacuation.
type EvacuateSpec struct {
	Host    string // name; "" is any
	Force   bool   // needs a host; the scheduler checks it all the same, to protect its instances
	StayOff bool   // leave the guest powered off

	AdminPassword string // of the guest's administrator; "" sets none
}

// Evacuate rebuilds an instance on another host after its own host has failed.
func (s *Service) Evacuate(ctx context.Context, caller policy.Caller, id structs.InstanceID, spec EvacuateSpec) error {
	rd, ins, err := s.Instance(ctx, caller, RuleEvacuate, id)
	if err != nil {
		return err
	}
	if err := checkForce(spec.Force, spec.Host); err != nil {
		return err
	}
	op := newOperation(caller, ins, instances.OpEvacuate)
	op.Args.StayOff = spec.StayOff
	op.Args.Secret = spec.AdminPassword
	if spec.Host != "" {
		if instances.HostByName(rd, spec.Host) == nil {
			return notFound("Compute host %s not found.", spec.Host)
		}
		if spec.Host == ins.Host {
			return invalid("The target host can't be the same one.")
		}
		op.Args.Pin = &instances.Pin{Host: spec.Host}
	}
	return s.move(ctx, caller, op, "")
}

func checkForce(force bool, host string) error {
	if force && host == "" {
		return invalid("Can't force to a non-provided destination")
	}
	return nil
}

// destination returns the pin for the host that a caller requests by name; nil is any host. It
// returns same if the instance is on that host.
func destination(caller policy.Caller, rd state.Reader, ins *instances.Instance, rule *policy.Rule, host string,
	same error) (*instances.Pin, error) {
	if host == "" {
		return nil, nil
	}
	if err := caller.Authorize(rule, owner(ins)); err != nil {
		return nil, err
	}
	if instances.HostByName(rd, host) == nil {
		return nil, noHost(host)
	}
	if host == ins.Host {
		return nil, same
	}
	return &instances.Pin{Host: host}, nil
}

// move starts an operation that has a migration record.
func (s *Service) move(ctx context.Context, caller policy.Caller, op instances.Operation, diskConfig string) error {
	return s.propose(ctx, caller, &instances.OperationCreateRequest{Operation: op,
		Migration: structs.MigrationID(nomadlike.NewUUID()), DiskConfig: diskConfig})
}
