package libvirt

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	golibvirt "github.com/digitalocean/go-libvirt"

	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// transferPoll is how often a running migration is looked at.
const transferPoll = 100 * time.Millisecond

// unlimitedMiB is a bandwidth, per second, that no network reaches.
const unlimitedMiB = 1 << 30

// transfer is a live migration from this host. It goes on when its caller leaves. libvirtd makes the
// copy, so that also outlives the driver; the next LiveMigrate then watches it.
type transfer struct {
	progress     atomic.Pointer[driver.MigrateProgress]
	abort, force atomic.Bool
	copying      atomic.Bool // the destination has got data
	done         chan struct{}
	err          error // set before done is closed
}

// job is what libvirt says of the long task of a domain.
type job struct {
	active bool
	stats  map[string]int64
}

func (j job) migrates() bool {
	operation := golibvirt.DomainJobOperation(j.stats["operation"])
	return j.active && (operation == golibvirt.DomainJobOperationStrMigrationOut ||
		operation == golibvirt.DomainJobOperationStrMigrationIn)
}

func (j job) backsUp() bool {
	return j.active && golibvirt.DomainJobOperation(j.stats["operation"]) == golibvirt.DomainJobOperationStrBackup
}

func (h *host) job(ctx context.Context, g *guest) (job, error) {
	j, err := call(ctx, h.link, describe("look at the migration of", g.id), func(s *session) (job, error) {
		kind, params, err := s.DomainGetJobStats(g.domain, 0)
		j := job{active: golibvirt.DomainJobType(kind) != golibvirt.DomainJobNone, stats: map[string]int64{}}
		for _, p := range params {
			switch v := p.Value.I.(type) {
			case int32:
				j.stats[p.Field] = int64(v)
			case uint64:
				j.stats[p.Field] = int64(v)
			}
		}
		return j, err
	})
	switch {
	case isKind(err, driver.KindNotSupported): // libvirt has no figures of a migration to this host
		return migrationJob(golibvirt.DomainJobOperationStrMigrationIn), nil
	case isKind(err, driver.KindConflict): // the guest is off
		return h.jobWhileOff(ctx, g)
	}
	return j, err
}

// jobWhileOff returns the job of a guest that is off. After a migration, libvirt first stops the guest
// on the source and then removes its domain. In between, the migration counts as still running.
func (h *host) jobWhileOff(ctx context.Context, g *guest) (job, error) {
	if !h.departures.has(g.id) {
		return job{}, nil
	}
	p, err := h.power(ctx, g)
	if err != nil || p.state != golibvirt.DomainShutoff || p.reason != int32(golibvirt.DomainShutoffMigrated) {
		return job{}, err
	}
	return migrationJob(golibvirt.DomainJobOperationStrMigrationOut), nil
}

func migrationJob(operation golibvirt.DomainJobOperation) job {
	return job{active: true, stats: map[string]int64{"operation": int64(operation)}}
}

// LiveMigrate sends a running guest to the host that has prepared for it, or watches the migration that
// is under way. Errors: ErrNotFound if the guest has left, ErrConflict if it does not run.
func (d *Driver) LiveMigrate(ctx context.Context, req *driver.MigrateRequest) (<-chan *driver.MigrateProgress, error) {
	h, g, unlock, err := d.beginDeparture(ctx, req.InstanceRef)
	if err != nil {
		return nil, err
	}
	defer unlock()
	if t := h.transfer(g.id); t != nil {
		return t.watch(ctx), nil
	}
	k, err := handshakeOf(req)
	if err != nil {
		return nil, err
	}
	p, err := h.settled(ctx, g)
	if err != nil {
		return nil, err
	}
	if !p.on() {
		return nil, notRunning(g, p)
	}
	if err := checkVolumesMove(g, &k.Dest); err != nil { // one may have been attached since the check
		return nil, err
	}
	if err := h.departures.write(g.id, nil); err != nil {
		return nil, fileError(describe("migrate", g.id), err)
	}
	t := &transfer{done: make(chan struct{})}
	t.progress.Store(&driver.MigrateProgress{})
	h.transfers.Store(g.id, t)
	if !h.background(func() { h.runTransfer(t, g, k, req.Spec) }) {
		return nil, unreachable(h.cfg.sockets(), errClosed)
	}
	return t.watch(ctx), nil
}

// beginDeparture is beginPower that removes the disks of a guest that has left, before it returns
// ErrNotFound.
func (d *Driver) beginDeparture(ctx context.Context, ref driver.InstanceRef) (*host, *guest, func(), error) {
	h, g, unlock, err := d.beginPower(ctx, ref)
	if isKind(err, driver.KindNotFound) {
		if h, err := d.configured(); err == nil {
			h.sweepOne(ref.InstanceID, h.settleDeparture)
		}
	}
	return h, g, unlock, err
}

func (h *host) transfer(id string) *transfer {
	stored, _ := h.transfers.Load(id)
	t, _ := stored.(*transfer)
	return t
}

// watch streams the progress until the transfer or ctx ends.
func (t *transfer) watch(ctx context.Context) <-chan *driver.MigrateProgress {
	out := make(chan *driver.MigrateProgress)
	go func() {
		defer close(out)
		tick := time.NewTicker(5 * transferPoll)
		defer tick.Stop()
		for {
			p := *t.progress.Load()
			select {
			case <-tick.C:
			case <-ctx.Done():
				return
			case <-t.done:
				if p.Done = true; t.err != nil {
					p.Err = t.err.Error()
				}
			}
			select {
			case out <- &p:
			case <-ctx.Done():
				return
			}
			if p.Done {
				return
			}
		}
	}()
	return out
}

// runTransfer migrates a guest. The migration has succeeded if the guest is gone from this host,
// whatever libvirt has answered.
func (h *host) runTransfer(t *transfer, g *guest, k *handshake, spec *driver.InstanceSpec) {
	defer close(t.done)
	began := time.Now()
	t.err = h.drive(t, g, k, spec)
	unlock, err := h.locks.Lock(h.ctx, g.id)
	h.transfers.Delete(g.id)
	if err != nil {
		t.err = err
		return
	}
	defer unlock()
	switch left, err := h.find(h.ctx, g.id); {
	case err != nil:
		t.err = errors.Join(t.err, err)
	case left == nil:
		t.err = nil
		h.log.Info("guest migrated", "instance_id", g.id, "to", k.Dest.Host, "shared_storage", k.Source.Shared,
			"took", time.Since(began).Round(time.Millisecond))
	case t.err == nil:
		t.err = errors.New("the copy has ended, and the guest is still on its host")
	}
	if err := h.settleDeparture(h.ctx, g.id); err != nil {
		h.log.Warn("remains of a live migration not removed", "instance_id", g.id, "error", err)
	}
}

// settleDeparture removes the disks of a guest that a migration has taken away, or forgets a migration
// that has failed. The caller holds the instance's lock.
func (h *host) settleDeparture(ctx context.Context, id string) error {
	if !h.departures.has(id) || h.transfer(id) != nil {
		return nil
	}
	g, err := h.find(ctx, id)
	if err != nil {
		return err
	}
	if g == nil {
		return h.removeDisks(ctx, id)
	}
	if j, err := h.job(ctx, g); err != nil || j.migrates() {
		return err
	}
	return h.departures.remove(id)
}

// drive has libvirtd copy the guest, unless it does so already, and steers the copy until it ends.
func (h *host) drive(t *transfer, g *guest, k *handshake, spec *driver.InstanceSpec) error {
	j, err := h.job(h.ctx, g)
	if err != nil {
		return err
	}
	var result chan error // nil for a copy that an earlier process began
	if !j.migrates() {
		if err := h.flatten(t, g, k); err != nil {
			return err
		}
		result = make(chan error, 1)
		h.wait.Go(func() { result <- h.performTrusting(t, g, k, spec) })
	}
	deadline, forced := time.Now().Add(h.transferLimit(g, k)), false
	stall := stallWatch{limit: time.Duration(h.cfg.CallTimeout)}
	tick := time.NewTicker(transferPoll)
	defer tick.Stop()
	for {
		select {
		case err := <-result:
			switch {
			case err != nil && stall.stalled:
				return fmt.Errorf("nothing was copied for %s: %w", stall.limit, err)
			case err != nil && time.Now().After(deadline):
				return fmt.Errorf("it took longer than live_migration_completion_timeout allows: %w", err)
			}
			return err
		case <-h.ctx.Done():
			return h.ctx.Err()
		case <-tick.C:
		}
		j, err := h.job(h.ctx, g)
		if result == nil && (err != nil || !j.migrates()) {
			return err
		}
		if !j.migrates() {
			continue
		}
		if j.stats["data_processed"] > 0 {
			t.copying.Store(true)
		}
		if stall.observe(j.stats["data_processed"], time.Now()) {
			t.abort.Store(true)
		}
		forced = h.steer(t, g, j, time.Now().After(deadline), forced)
	}
}

// stallWatch notices a copy that has begun and no longer advances. libvirt can wait for ever for a
// destination that has died; an abort ends that.
type stallWatch struct {
	limit   time.Duration
	copied  int64
	since   time.Time
	stalled bool
}

// observe takes the bytes copied so far, and reports whether the copy has stalled.
func (w *stallWatch) observe(copied int64, now time.Time) bool {
	if copied != w.copied {
		w.copied, w.since = copied, now
	}
	w.stalled = w.stalled || copied > 0 && now.Sub(w.since) > w.limit
	return w.stalled
}

func (h *host) transferLimit(g *guest, k *handshake) time.Duration {
	bytes := g.memory * mib
	for _, size := range k.Source.Sizes {
		if !k.Source.Shared {
			bytes += size
		}
	}
	return time.Duration(h.cfg.MigrationTimeout) * time.Duration(max(2, bytes/gib))
}

// steer records the progress of a copy, and aborts or forces it if that is wanted. A request that
// libvirt refuses in this phase is repeated by the next call. It returns whether the copy is forced.
func (h *host) steer(t *transfer, g *guest, j job, late, forced bool) bool {
	t.progress.Store(&driver.MigrateProgress{MemoryTotal: j.stats["memory_total"],
		MemoryRemaining: j.stats["memory_remaining"], DiskTotal: j.stats["disk_total"],
		DiskRemaining: j.stats["disk_remaining"]})
	force := t.force.Load() || late && h.cfg.MigrationTimeoutAction == "force_complete"
	var err error
	switch {
	case t.abort.Load() || late && !force:
		err = h.abortJob(h.ctx, g)
	case force && !forced && j.stats["memory_processed"] > 0: // libvirt cannot speed up the copy of disks
		err = do(h.ctx, h.link, describe("force the migration of", g.id), func(s *session) error {
			if err := s.DomainMigrateSetMaxSpeed(g.domain, unlimitedMiB, 0); err != nil {
				return err
			}
			if h.cfg.PostCopy {
				return s.DomainMigrateStartPostCopy(g.domain, 0)
			}
			return s.DomainSuspend(g.domain) // libvirt lets it go on, on whichever host it ends
		})
		forced = err == nil
	}
	if err != nil {
		h.log.Trace("migration not steered", "instance_id", g.id, "error", err)
	}
	return forced
}

func (h *host) abortJob(ctx context.Context, g *guest) error {
	return do(ctx, h.link, describe("abort the migration of", g.id), func(s *session) error {
		return s.DomainAbortJob(g.domain)
	})
}

// AbortMigration asks the guest's migration to end, and does not wait. A migration in post-copy
// cannot be aborted. Errors: ErrConflict if none is running.
func (d *Driver) AbortMigration(ctx context.Context, ref *driver.InstanceRef) error {
	h, g, unlock, err := d.beginDeparture(ctx, *ref)
	if err != nil {
		return err
	}
	defer unlock()
	if t := h.transfer(g.id); t != nil {
		t.abort.Store(true)
		return nil
	}
	j, err := h.job(ctx, g)
	if err != nil {
		return err
	}
	if !j.migrates() {
		return cmp.Or(h.settleDeparture(ctx, g.id), notMigrating(g))
	}
	if err := h.abortJob(ctx, g); err != nil {
		h.log.Debug("migration not aborted", "instance_id", g.id, "error", err)
	}
	return nil
}

// ForceCompleteMigration has the guest's migration end soon, by post-copy or by pausing the guest.
// Errors: ErrConflict if none is running.
func (d *Driver) ForceCompleteMigration(ctx context.Context, ref *driver.InstanceRef) error {
	h, g, unlock, err := d.beginPower(ctx, *ref)
	if err != nil {
		return err
	}
	defer unlock()
	t := h.transfer(g.id)
	if t == nil {
		return notMigrating(g)
	}
	t.force.Store(true)
	return nil
}

func notMigrating(g *guest) error { return conflict("instance %s is not being migrated", g.id) }

func (h *host) checkNotMigrating(ctx context.Context, g *guest) error {
	j, err := h.job(ctx, g)
	if err == nil && j.migrates() {
		return conflict("instance %s is being migrated; wait for the end of that", g.id)
	}
	return err
}
