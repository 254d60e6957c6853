package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"slices"
	"time"

	"github.com/kilonova-cloud/kilonova/client/imagecache"
	"github.com/kilonova-cloud/kilonova/client/runner"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

const (
	// reconcilePeriod is the interval of reconciliations, in addition to those after each
	// registration. It is the default of Nova's sync_power_state_interval.
	reconcilePeriod = 10 * time.Minute
	// driverTimeout limits a call of the driver during a reconciliation. Calls wait while the
	// driver's process is restarting.
	driverTimeout = time.Minute
)

// reconcileLoop reconciles the guests when that was requested and the driver is healthy. It does
// not run in the loop that registers the host, because a hanging driver would then keep the host
// from reporting that it is unhealthy.
func (h *Host) reconcileLoop(ctx context.Context) {
	period := cmp.Or(h.c.cfg.ReconcileEvery, reconcilePeriod)
	periodic := time.NewTicker(period)
	defer periodic.Stop()
	// Hosts that have started together must not reconcile together.
	defer time.AfterFunc(rand.N(period), func() {
		periodic.Reset(period)
		h.periodPassed()
	}).Stop()
	h.retry(ctx, h.compare, periodic.C, "reconcile the guests of the host", func(ctx context.Context) error {
		h.mu.Lock()
		routine := !h.reconcile
		wanted := (h.reconcile || h.periodic) && h.epoch != 0 && !h.doubted && h.fingerprint.Healthy
		if wanted {
			h.reconcile, h.periodic, h.reconciling = false, false, true
		}
		h.mu.Unlock()
		if !wanted {
			return nil
		}
		err := h.doReconcile(ctx, routine)
		h.mu.Lock()
		h.reconciling = false
		h.reconcile = h.reconcile || err != nil
		h.mu.Unlock()
		return err
	})
}

// doReconcile compares the hypervisor's guests with the cluster's instances. It destroys the guests
// of deleted and moved instances, stops those whose disks are kept,
// recovers guests that the hypervisor has lost, and reports changes
// of their state. It ignores guests that the cluster does not know. It cancels work for operations
// that have ended or moved to another host while this client was disconnected.
// routine is set if only the period asks for the reconciliation.
func (h *Host) doReconcile(ctx context.Context, routine bool) error {
	tasks := h.runner.Tasks()        // read before the request, so that the answer covers all of these tasks
	arrivals := h.origins.arrivals() // read before the guests, so that one that arrives between is not missed
	lctx, cancel := context.WithTimeout(ctx, driverTimeout)
	found, err := h.driver.List(lctx)
	cancel()
	if err != nil {
		return fmt.Errorf("cannot list the guests: %w", runner.Translate(err))
	}
	h.noteBoot(found)
	missing := h.missingImages(ctx)
	req := &instances.HostReconcileRequest{HostID: h.cfg.ID, Epoch: h.currentEpoch(),
		Brief: routine && len(missing) == 0 && !h.hasStoppedGuests() && !h.runner.MayHaveFrozenGuests() &&
			!h.unrecordedMachines}
	byID := map[structs.InstanceID]*driver.InstanceStatus{}
	for _, st := range found {
		id := structs.InstanceID(st.InstanceID)
		byID[id] = st
		req.Guests = append(req.Guests, instances.Guest{
			InstanceID: id, Generation: max(st.Generation, tasks[id].Generation()), Busy: tasks[id] != nil,
			Power: instances.PowerState(st.Power), VCPUs: int64(st.VCPUs), MemoryMiB: st.MemoryMiB,
			Origin: h.reportedOrigin(id, routine)})
	}
	if h.sampler != nil {
		h.sampler.Keep(byID)
	}
	for id, t := range tasks { // guests that are being created
		if byID[id] == nil {
			req.Guests = append(req.Guests, instances.Guest{InstanceID: id, Generation: t.Generation(),
				Origin: h.reportedOrigin(id, routine)})
		}
	}
	for _, a := range arrivals {
		if byID[a.Guest.InstanceID] == nil && tasks[a.Guest.InstanceID] == nil {
			req.Arrivals = append(req.Arrivals, a)
		}
	}
	h.runner.AddHardware(req.Guests)
	resp, err := call[instances.HostReconcileResponse](ctx, h.c, "Host.Reconcile", req)
	if err != nil {
		if structs.IsKind(err, structs.KindConflict) {
			h.reregister()
		}
		return err
	}
	h.mu.Lock()
	h.images = append(make([]string, 0, len(resp.Images)), resp.Images...)
	h.mu.Unlock()
	var errs []error
	for _, g := range resp.Unknown {
		h.warnOrphan("keeping a guest that the cluster does not know", g.InstanceID)
	}
	for _, n := range resp.Newer {
		h.warnNewer(n.Guest.InstanceID, n.Guest.Generation, n.State)
	}
	for _, g := range resp.Destroy {
		errs = append(errs, h.destroyLeftover(ctx, g, tasks[g.InstanceID]))
	}
	for _, g := range resp.Keep {
		errs = append(errs, h.keepLeftover(ctx, g, tasks[g.InstanceID]))
	}
	h.restoreImages(missing, resp.Instances)
	h.unrecordedMachines = false
	h.origins.prune(req.Guests)
	for _, w := range resp.Instances {
		h.keepOrigin(w)
		st := byID[w.Instance.ID]
		if st != nil && !w.Instance.HasMachine(h.runner.MachineOf(st)) {
			h.unrecordedMachines = true
		}
		errs = append(errs, h.reconcileOne(ctx, w, st, tasks[w.Instance.ID]))
	}
	errs = append(errs, h.reportStopped(ctx, resp.Instances), h.recordBoot())
	return errors.Join(errs...)
}

// backingFiles returns the files that disks on this host are overlays of. It returns nil if the
// driver does not implement the method, because it then uses no overlays.
func (h *Host) backingFiles(ctx context.Context) ([]string, error) {
	ctx, cancel := context.WithTimeout(ctx, driverTimeout)
	defer cancel()
	files, err := h.driver.BackingFiles(ctx, "")
	if errors.Is(err, driver.ErrNotSupported) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("cannot list the base images of the host's disks: %w", runner.Translate(err))
	}
	return files, nil
}

func (h *Host) hasStoppedGuests() bool {
	h.lease.mu.Lock()
	defer h.lease.mu.Unlock()
	return len(h.lease.stopped) > 0
}

// missingImages returns the backing files that do not exist.
func (h *Host) missingImages(ctx context.Context) []string {
	files, err := h.backingFiles(ctx)
	if err != nil {
		h.c.logger.Warn("cannot check for missing base images, retrying with the next reconciliation", "host",
			h.cfg.Name,
			"error", err)
		return nil
	}
	return slices.DeleteFunc(files, func(file string) bool {
		_, err := os.Stat(file)
		return !errors.Is(err, fs.ErrNotExist)
	})
}

// restoreImages fetches missing base images in the background, one after the other, because the
// transfer can take longer than the reconciliation may. If a guest is started earlier, the runner
// fetches its image itself.
func (h *Host) restoreImages(files []string, known []instances.Work) {
	if len(files) == 0 || !h.restoring.CompareAndSwap(false, true) {
		return
	}
	images := map[string]*images.Image{}
	for _, w := range known {
		if w.Image != nil {
			images[w.Image.SHA512] = w.Image
		}
	}
	h.c.goRun(h.ctx, func(ctx context.Context) {
		defer h.restoring.Store(false)
		for _, file := range files {
			if err := h.c.cfg.Images.Restore(ctx, file, images[imagecache.HashOf(file)]); err != nil &&
				ctx.Err() == nil {
				h.c.logger.Error("cannot restore a base image, its guests cannot start", "host", h.cfg.Name,
					"error", err)
			}
		}
	})
}

// warnOrphan notes and logs an orphan, once in the life of this process.
func (h *Host) warnOrphan(what string, id structs.InstanceID, fields ...any) {
	if _, logged := h.orphans.LoadOrStore(id, true); !logged {
		h.c.logger.Warn(what+": adopt or remove it with `kilonova host orphans`",
			append([]any{"host", h.cfg.Name, "instance_id", id}, fields...)...)
		if h.origins.read(id) != nil {
			h.wantReconcile() // the next request has the origin
		}
	}
}

func (h *Host) warnNewer(id structs.InstanceID, guest, state uint64) {
	h.warnOrphan("keeping a guest that is newer than its instance", id, "guest_generation", guest,
		"state_generation", state)
}

// destroyLeftover destroys the guest of a deleted or moved instance. If the driver refuses because
// the guest has a higher generation than g, the guest remains and destroyLeftover returns nil,
// because a retry would fail, too.
func (h *Host) destroyLeftover(ctx context.Context, g instances.Guest, task *runner.Task) error {
	ctx, cancel := context.WithTimeout(ctx, driverTimeout)
	defer cancel()
	h.c.logger.Info("destroying the guest of a deleted or moved instance", "host", h.cfg.Name,
		"instance_id", g.InstanceID)
	if err := h.runner.Abandon(ctx, task); err != nil {
		return err
	}
	err := h.driver.Destroy(ctx, &driver.DestroyRequest{DestroyDisks: true,
		InstanceRef: driver.InstanceRef{InstanceID: string(g.InstanceID), OperationID: "cleanup",
			Generation: g.Generation}})
	if errors.Is(err, driver.ErrConflict) {
		switch st, ierr := h.driver.Inspect(ctx, string(g.InstanceID)); {
		case ierr == nil && st.Generation > g.Generation:
			h.warnNewer(g.InstanceID, st.Generation, g.Generation)
			return nil
		case errors.Is(ierr, driver.ErrNotFound):
			err = nil // the guest no longer exists; the driver only remembers its generation
		}
	}
	if err != nil {
		return fmt.Errorf("cannot destroy the guest of instance %s: %w", g.InstanceID, err)
	}
	if h.network != nil {
		if err := h.network.UnplugAll(ctx, g.InstanceID); err != nil {
			return err
		}
	}
	if err := errors.Join((configDrives{h}).Remove(g.InstanceID), h.runner.RemoveMoves(g.InstanceID)); err != nil {
		return err
	}
	h.runner.Forget(g.InstanceID)
	h.origins.endArrival(g.InstanceID)
	h.observe(instances.InstanceSync{InstanceID: g.InstanceID, Generation: g.Generation, CleanedUp: true})
	return nil
}

// reconcileOne reconciles an instance that belongs to this host and has no running operation. st is
// its guest, or nil if the driver did not list one. task is work that this client still does for
// it, or nil.
func (h *Host) reconcileOne(ctx context.Context, w instances.Work, st *driver.InstanceStatus, task *runner.Task) error {
	ins := w.Instance
	ctx, cancel := context.WithTimeout(ctx, driverTimeout)
	defer cancel()
	if err := h.runner.Abandon(ctx, task); err != nil {
		return err
	}
	if h.runner.Busy(ins.ID) {
		return nil // a newer operation has begun, whose result includes the state
	}
	if st == nil {
		var err error
		st, err = h.runner.Recover(ctx, runner.SpecOf(w), w)
		if err != nil {
			return h.reportMissing(w, err)
		}
		h.lease.noteStopped(ins.ID, false)
	}
	ref := driver.InstanceRef{InstanceID: string(ins.ID), Generation: ins.Generation}
	if err := h.runner.Thaw(ctx, ref); err != nil {
		return fmt.Errorf("cannot thaw instance %s: %w", ins.ID, err)
	}
	// An operation can leave an instance active although it has recorded that the guest is off.
	agrees := ins.VM != instances.VMActive || ins.Power == instances.PowerRunning
	if task == nil && instances.PowerState(st.Power) == ins.Power && agrees && ins.HasMachine(h.runner.MachineOf(st)) {
		return nil
	}
	if err := h.runner.Look(ctx, ins.ID); err != nil { // st may be outdated by now
		return fmt.Errorf("cannot inspect instance %s: %w", ins.ID, err)
	}
	return nil
}

// reportMissing reports a guest whose recovery has failed with cause, and returns an error if a retry may help.
// After a restore, the guest may have been deleted together with a volume or image that the recovery needs.
func (h *Host) reportMissing(w instances.Work, cause error) error {
	ins := w.Instance
	missing := instances.InstanceSync{InstanceID: ins.ID, Generation: ins.Generation, Missing: true,
		Reason: "the hypervisor has neither the guest nor its disks"}
	err := fmt.Errorf("cannot recover instance %s: %w", ins.ID, cause)
	if !errors.Is(cause, driver.ErrNotFound) && !h.lacksGuest(ins.ID) {
		return err
	}
	// ErrConflict: the guest has left this host at a generation that a restored state lacks.
	if errors.Is(cause, driver.ErrNotFound) || errors.Is(cause, driver.ErrConflict) {
		h.observe(missing)
		return nil
	}
	if !w.FromBackup { // its disks may be intact, and a job would replace a guest that is missing
		return err
	}
	missing.Reason = "the hypervisor does not have the guest, and its recovery has failed"
	if ins.Power != instances.PowerNoState {
		h.observe(missing)
	}
	if structs.IsKind(cause, structs.KindInvalid) { // such as a lost volume
		h.c.logger.Warn("guest is missing", "host", h.cfg.Name, "error", err)
		return nil
	}
	return err
}

// lacksGuest has a timeout of its own, because a recovery can use up that of its caller.
func (h *Host) lacksGuest(id structs.InstanceID) bool {
	ctx, cancel := context.WithTimeout(h.ctx, driverTimeout)
	defer cancel()
	_, err := h.driver.Inspect(ctx, string(id))
	return errors.Is(err, driver.ErrNotFound)
}
