package backup

import (
	"context"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
	"github.com/kilonova-cloud/kilonova/plugins/nbd"
)

// Export calls use with the socket of an NBD server whose default export is a volume.
type Export func(ctx context.Context, use func(socket string) error) error

// SaveVolume is Save for a volume. Without export, the volume has no real data, and counts as empty.
func (m *Mover) SaveVolume(ctx context.Context, work backups.Work, export Export) error {
	if export != nil {
		return m.save(ctx, work, export.open)
	}
	plan, err := m.awaitPlan(ctx, work)
	if err != nil {
		return err
	}
	return m.servers.Commit(ctx, work, &backups.Result{Machine: plan.Machine})
}

// FillVolume is Fill for a volume.
func (m *Mover) FillVolume(ctx context.Context, work backups.Work, export Export) error {
	plan, err := m.servers.Plan(ctx, work)
	if err != nil {
		return err
	}
	return export.write(ctx, plan, m.filler(work, plan))
}

// write is open for a function that writes to the volume. It flushes the volume afterwards.
func (e Export) write(ctx context.Context, plan *backups.Plan, fill useFunc) error {
	return e.open(ctx, plan, func(ctx context.Context, opened *driver.OpenedDisks, progress func()) error {
		if err := fill(ctx, opened, progress); err != nil {
			return err
		}
		conn, err := nbd.Dial(ctx, opened.Disks[0].Socket, "")
		if err != nil {
			return err
		}
		defer conn.Close()
		return conn.Flush()
	})
}

// open calls use with the volume as the only disk of a plan.
func (e Export) open(ctx context.Context, plan *backups.Plan, use useFunc) error {
	return watch(ctx, plan, use, func(ctx context.Context, use func(context.Context, *driver.OpenedDisks) error) error {
		return e(ctx, func(socket string) error {
			size, err := nbd.Size(ctx, "unix", socket, "")
			if err != nil {
				return err
			}
			disk := driver.OpenedDisk{Name: plan.Disks[0].Name, Socket: socket, Size: size}
			return use(ctx, &driver.OpenedDisks{Disks: []driver.OpenedDisk{disk}})
		})
	})
}
