package hyperv

import (
	"cmp"
	"context"
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/drivers/hyperv/wmi"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// Snapshot implements driver.Driver. A checkpoint keeps the disk of a running guest at rest during the copy.
func (d *Driver) Snapshot(ctx context.Context, req *driver.SnapshotRequest) error {
	if qemuFormats[req.Format] == "" {
		return invalid("invalid format of a snapshot %q (want vhdx, vhd, qcow2 or raw)", req.Format)
	}
	return d.with(ctx, req.InstanceRef, method{name: "snapshot"}, func(g *guest) error {
		root := g.record.drive(withRole(roleRoot))
		if root == nil || root.File == "" {
			return conflict("instance %s has no root disk on its host", g.id)
		}
		if err := g.withoutCheckpoints(ctx); err != nil {
			return err
		}
		whole := req.Path + ".vhdx"
		defer func() { _ = g.machine.Remove(whole) }()
		if err := g.atRest(ctx, req.Quiesce, func() error {
			return g.flatten(ctx, root, whole, false)
		}); err != nil {
			return err
		}
		if req.Format == "vhdx" {
			return fileError(g.machine.Rename(whole, req.Path))
		}
		if err := g.remove(ctx, req.Path); err != nil {
			return err
		}
		return g.aside(ctx, func() error {
			return g.produce(ctx, req.Path, func(draft string) error {
				return g.convert(ctx, whole, "vhdx", draft, req.Format)
			})
		})
	})
}

// atRest calls read while the guest writes to none of its disk files.
func (g *guest) atRest(ctx context.Context, quiesce bool, read func() error) error {
	if g.isOn() != nil {
		return read()
	}
	err := g.createCheckpoint(ctx, quiesce)
	if err == nil {
		err = g.aside(ctx, read)
	}
	if ctx.Err() != nil { // the guest must not go on writing to a checkpoint that nobody removes
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(context.WithoutCancel(ctx), 2*time.Second)
		defer cancel()
	}
	if unsettled := g.settle(ctx, g.vm, false); unsettled != nil { // a job may still be making the checkpoint
		return cmp.Or(err, unsettled)
	}
	return cmp.Or(err, g.withoutCheckpoints(ctx))
}

// createCheckpoint takes a checkpoint. With quiesce it fails unless the guest freezes its file systems.
func (g *guest) createCheckpoint(ctx context.Context, quiesce bool) error {
	const (
		full, recovery = uint16(2), uint16(32768)
		// If the guest cannot freeze, Hyper-V takes a standard checkpoint, unless the policy forbids that.
		production, productionOnly             = uint16(3), uint16(4)
		applicationConsistent, crashConsistent = uint8(1), uint8(2)
	)
	policy, level := production, crashConsistent
	if quiesce {
		policy, level = productionOnly, applicationConsistent
	}
	args := wmi.Values{"AffectedSystem": g.vm.Path, "SnapshotType": full}
	// Physical disks must be left out, and the setting for that belongs to recovery checkpoints.
	physical := g.record.drive(func(d drive) bool { return d.Volume != nil && d.Volume.ISCSI != nil }) != nil
	if physical {
		args["SnapshotType"] = recovery
		args["SnapshotSettings"] = wmi.Settings{Class: "Msvm_VirtualSystemSnapshotSettingData",
			Values: wmi.Values{"ConsistencyLevel": level, "IgnoreNonSnapshottableDisks": true}}
	} else if err := g.setVM(ctx, wmi.Values{"UserSnapshotType": policy}); err != nil {
		return err
	}
	// The job that keeps Hyper-V busy may be making a checkpoint for a backup, which must not count as ours.
	return retry(ctx, isBusy, func() error {
		if err := g.withoutCheckpoints(ctx); err != nil {
			return err
		}
		return g.askForCheckpoint(ctx, args)
	})
}

// askForCheckpoint calls Hyper-V once, and records each step. A checkpoint has no mark of its maker, so only
// the success of the call shows that it is the driver's.
func (g *guest) askForCheckpoint(ctx context.Context, args wmi.Values) error {
	service, err := g.service(ctx, snapshotService)
	if err != nil {
		return err
	}
	err = g.update(func(r *record) {
		r.forgetCheckpoint()
		r.Checkpoint = true
	})
	if err != nil {
		return err
	}
	_, job, err := g.invoke(ctx, service, "CreateSnapshot", args)
	if err == nil && job != "" {
		err = g.update(func(r *record) { r.CheckpointJob = job })
		err = cmp.Or(err, g.await(ctx, job, "CreateSnapshot"))
	}
	if err != nil {
		return err
	}
	return g.claimCheckpoint(ctx)
}

type checkpoint struct {
	setting
	ElementName  string
	CreationTime time.Time
}

// checkpoints returns those of the virtual machine, the oldest first.
func (g *guest) checkpoints(ctx context.Context) ([]checkpoint, error) {
	all, err := list[checkpoint](ctx, g.host, settingsClass, equal("VirtualSystemIdentifier", g.vm.guid()),
		begins("VirtualSystemType", "Microsoft:Hyper-V:Snapshot:"))
	slices.SortFunc(all, func(a, b checkpoint) int { return a.CreationTime.Compare(b.CreationTime) })
	return all, err
}

// claimCheckpoint records the result of a successful call. A snapshot begins without checkpoints, so its own
// is the oldest.
func (g *guest) claimCheckpoint(ctx context.Context) error {
	all, err := g.checkpoints(ctx)
	if len(all) == 0 {
		return err
	}
	return g.update(func(r *record) { r.CheckpointID, r.CheckpointJob = all[0].InstanceID, "" })
}

// resumeCheckpoint claims the checkpoint of a job whose end the driver has not seen.
func (g *guest) resumeCheckpoint(ctx context.Context) error {
	if !g.record.Checkpoint || g.record.CheckpointJob == "" {
		return nil
	}
	j, err := g.job(ctx, g.record.CheckpointJob)
	if errors.Is(err, errGone) { // Hyper-V keeps a job for some minutes
		return nil
	}
	if err != nil || j.failure("CreateSnapshot") != nil {
		return err
	}
	all, err := g.checkpoints(ctx)
	if len(all) == 0 {
		return err
	}
	end, _ := wmi.Decode[struct{ TimeOfLastStateChange time.Time }](j.Object) // without a time, nothing is claimed
	if all[0].CreationTime.After(end.TimeOfLastStateChange) {                 // somebody has deleted that of the job
		return nil
	}
	return g.claimCheckpoint(ctx)
}

// removeCheckpoint removes the checkpoint that a snapshot has left, and returns the others. If there are none,
// it waits until the disks are merged.
func (g *guest) removeCheckpoint(ctx context.Context) (others []checkpoint, _ error) {
	if err := g.resumeCheckpoint(ctx); err != nil {
		return nil, err
	}
	all, err := g.checkpoints(ctx)
	if err != nil {
		return nil, err
	}
	for _, c := range all {
		if c.InstanceID != g.record.CheckpointID {
			others = append(others, c)
			continue
		}
		if err := g.do(ctx, snapshotService, "DestroySnapshot", wmi.Values{"AffectedSnapshot": c.Path}); err != nil {
			return nil, err
		}
	}
	if !g.record.Checkpoint && !g.vm.has(statusMerging) {
		return others, nil
	}
	if len(others) > 0 {
		g.log.Warn("checkpoint kept, because it may not be that of a snapshot", "instance_id", g.id,
			"checkpoint", others[0].ElementName)
	} else if err := poll(ctx, func() (bool, error) { return g.merged(ctx) }); err != nil {
		return nil, err
	}
	return others, g.update((*record).forgetCheckpoint)
}

// withoutCheckpoints is removeCheckpoint, and is ErrConflict if the virtual machine has any other.
func (g *guest) withoutCheckpoints(ctx context.Context) error {
	others, err := g.removeCheckpoint(ctx)
	if len(others) > 0 {
		return conflict("the virtual machine of instance %s has the checkpoint %q; delete it in Hyper-V first",
			g.id, others[0].ElementName)
	}
	return err
}

func (r *record) forgetCheckpoint() {
	r.Checkpoint = false
	r.CheckpointJob, r.CheckpointID = "", ""
}

// merged reports whether the virtual machine has its own disks back. The merge begins after the job that
// removes a checkpoint has ended.
func (g *guest) merged(ctx context.Context) (bool, error) {
	media, err := devices[device](ctx, g, mediaClass)
	if err == nil {
		err = g.refresh(ctx, g.vm)
	}
	return !g.vm.has(statusMerging) && !slices.ContainsFunc(media, func(m device) bool {
		return len(m.HostResource) > 0 && isCheckpointFile(m.HostResource[0])
	}), err
}

func isCheckpointFile(path string) bool {
	return strings.HasPrefix(strings.ToLower(filepath.Ext(path)), ".avhd")
}
