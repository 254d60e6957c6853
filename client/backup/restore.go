package backup

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"maps"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
	"github.com/kilonova-cloud/kilonova/plugins/nbd"
)

// errChecked ends an opening before the driver writes the firmware's state, which it has accepted by then.
var errChecked = errors.New("the disks were only checked")

// Check returns nil if Fill has all that it needs: the servers can read each chunk, and the guest's disks can be
// written and are large enough. It changes nothing.
func (m *Mover) Check(ctx context.Context, spec *driver.InstanceSpec) error {
	work := workOf(spec)
	plan, err := m.servers.Plan(ctx, work)
	if err != nil {
		return err
	}
	err = m.open(ctx, writeRequest(spec, plan), plan, func(_ context.Context, o *driver.OpenedDisks, _ func()) error {
		return cmp.Or(checkSizes(plan, o), errChecked)
	})
	if !errors.Is(err, errChecked) {
		return err
	}
	group, running := errgroup.WithContext(ctx)
	group.SetLimit(workers)
	for _, d := range plan.Disks {
		for _, sum := range d.Chunks.All() {
			if running.Err() != nil {
				break
			}
			group.Go(func() error {
				_, err := m.servers.Chunk(running, work, backups.MethodCheck, sum[:], nil)
				return err
			})
		}
	}
	if err := group.Wait(); err != nil {
		return err
	}
	return ctx.Err()
}

// Fill makes the disks of a stopped guest equal to a backup. It writes only the chunks that differ, so it also
// continues an earlier call.
func (m *Mover) Fill(ctx context.Context, spec *driver.InstanceSpec) error {
	work := workOf(spec)
	plan, err := m.servers.Plan(ctx, work)
	if err != nil {
		return err
	}
	return m.open(ctx, writeRequest(spec, plan), plan, m.filler(work, plan))
}

func (m *Mover) filler(work backups.Work, plan *backups.Plan) useFunc {
	return func(ctx context.Context, opened *driver.OpenedDisks, progress func()) error {
		if err := checkSizes(plan, opened); err != nil {
			return err
		}
		for i, d := range opened.Disks {
			if err := m.fillDisk(ctx, work, d, plan.Disks[i], progress); err != nil {
				return err
			}
		}
		return nil
	}
}

func writeRequest(spec *driver.InstanceSpec, plan *backups.Plan) *driver.OpenDisksRequest {
	req := &driver.OpenDisksRequest{Spec: spec, Write: true,
		Firmware: &driver.Firmware{UEFIVariables: plan.UEFIVariables, TPMState: plan.TPMState}}
	for _, d := range plan.Disks {
		req.Names = append(req.Names, d.Name)
	}
	return req
}

func checkSizes(plan *backups.Plan, opened *driver.OpenedDisks) error {
	if len(opened.Disks) != len(plan.Disks) {
		return structs.Errorf(structs.KindInternal, "the driver has opened %d disks (want %d)", len(opened.Disks),
			len(plan.Disks))
	}
	for i, d := range opened.Disks {
		if d.Size < plan.Disks[i].Size {
			return structs.Errorf(structs.KindInvalid, "disk %s has %d bytes (want at least the backup's %d)", d.Name,
				d.Size, plan.Disks[i].Size)
		}
	}
	return nil
}

// fillDisk writes one disk. If that has grown since the backup, the rest becomes zero.
func (m *Mover) fillDisk(ctx context.Context, work backups.Work, d driver.OpenedDisk, saved backups.Disk,
	progress func()) error {
	sums := maps.Collect(saved.Chunks.All())
	indexes := slices.AppendSeq(allocated(ctx, d), maps.Keys(sums))
	slices.Sort(indexes)
	return eachChunk(ctx, d, slices.Compact(indexes), func(ctx context.Context, conn *nbd.Conn, c *chunk) error {
		defer progress()
		offset := c.index * backups.ChunkSize
		sum, wanted := sums[c.index]
		var length int64 // of the backup's chunk
		if wanted {
			length = min(backups.ChunkSize, saved.Size-offset)
		}
		data, rest := c.data[:length], c.data[length:]
		if !isZero(rest) {
			if err := conn.Zero(offset+length, int64(len(rest))); err != nil {
				return err
			}
		}
		if !wanted || (!isZero(data) && sha256.Sum256(data) == sum) {
			return nil
		}
		reply, err := m.servers.Chunk(ctx, work, backups.MethodGet, sum[:], nil)
		if err != nil {
			return err
		}
		if int64(len(reply.Data)) != length {
			return structs.Errorf(structs.KindConflict, "chunk %d of disk %s has %d bytes (want %d)", c.index, d.Name,
				len(reply.Data), length)
		}
		return conn.Write(reply.Data, offset)
	})
}
