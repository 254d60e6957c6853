package hyperv

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/kilonova-cloud/kilonova/internal/wait"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// sweep removes what interrupted calls have left and what no guest needs: soon after the start, and each hour.
func (h *host) sweep() {
	var planned, moving lastUse
	for pause := time.Minute; wait.Sleep(h.ctx, pause); pause = time.Hour {
		err := errors.Join(h.tidyGuests(h.ctx, &moving, time.Hour), h.pruneParents(h.ctx, keepUnused),
			h.prunePlanned(h.ctx, &planned, keepUnused), h.logOut(h.ctx))
		if err != nil && h.ctx.Err() == nil {
			h.log.Warn("cannot remove what no guest needs", "error", err)
		}
	}
}

// tidyGuests removes the checkpoints of interrupted snapshots, and the remains of guests that have been
// gone for longer than keep since a live migration.
func (h *host) tidyGuests(ctx context.Context, gone *lastUse, keep time.Duration) error {
	records, err := h.readRecords()
	for id, r := range records {
		if !r.Checkpoint && !r.Moving {
			continue
		}
		seen, _ := h.fence.Generation(id) // with reports the error
		ref := driver.InstanceRef{InstanceID: id, Generation: max(seen, r.Generation)}
		m := method{name: "sweep", undefined: true, joins: true}
		err = errors.Join(err, h.with(ctx, ref, m, func(g *guest) error {
			expected, err := g.settingsOf(ctx, id, planned)
			switch {
			case err != nil:
				return err
			case gone.idle(id, g.vm != nil || len(expected) > 0) > keep:
				gone.times.Delete(id)
				return g.leave(ctx)
			case g.vm == nil || !g.record.Checkpoint:
				return nil
			}
			if err := g.settle(ctx, g.vm, false); err != nil {
				return err
			}
			return g.withoutCheckpoints(ctx)
		}))
	}
	return err
}

// keepUnused is how long a parent stays after its last child has gone.
const keepUnused = 24 * time.Hour

// lastUse has the time at which things were last seen in use, or first seen at all.
type lastUse struct{ times sync.Map }

// idle notes whether something is in use, and returns for how long it has not been.
func (u *lastUse) idle(name string, used bool) time.Duration {
	if used {
		u.times.Delete(name)
		return 0
	}
	since, _ := u.times.LoadOrStore(name, time.Now())
	return time.Since(since.(time.Time))
}

// pruneParents removes the parents, and drafts of parents, that have been unused for longer than keep.
func (h *host) pruneParents(ctx context.Context, keep time.Duration) error {
	records, err := h.readRecords()
	if err != nil {
		return err
	}
	vms, err := h.findAll(ctx)
	if err != nil {
		return err
	}
	for id := range vms {
		if records[id] == nil {
			return fmt.Errorf("instance %s has no record, and may need any parent", id)
		}
	}
	entries, err := os.ReadDir(h.parentsDir())
	for i := 0; i < len(entries) && err == nil; i++ {
		name := entries[i].Name()
		used := slices.ContainsFunc(slices.Collect(maps.Values(records)), func(r *record) bool {
			return slices.ContainsFunc(r.layout(), func(d drive) bool { return d.Parent == name })
		})
		var unlock func()
		if unlock, err = h.locks.Lock(ctx, name); err != nil {
			break
		}
		if h.parents.idle(name, used) > keep {
			err = h.machine.Remove(h.parentFile(name))
			h.parents.times.Delete(name)
		}
		unlock()
	}
	return err
}

// prunePlanned removes the planned virtual machines of migrations that have ended before PrepareMigration,
// and so had no rollback.
func (h *host) prunePlanned(ctx context.Context, seen *lastUse, keep time.Duration) error {
	all, err := list[vmSetting](ctx, h, settingsClass, begins("ElementName", namePrefix),
		equal("VirtualSystemType", planned))
	for id := range seen.times.Range { // a later migration of the instance must not inherit the time
		if !slices.ContainsFunc(all, func(s vmSetting) bool { return s.ElementName == namePrefix+id.(string) }) {
			seen.times.Delete(id)
		}
	}
	for i := 0; i < len(all) && err == nil; i++ {
		id, ours := h.owner(&all[i])
		g := &guest{host: h, id: id}
		if ours && seen.idle(id, exists(g.file(recordFile))) > keep {
			seen.times.Delete(id)
			err = g.destroyPlanned(ctx)
		}
	}
	return err
}
