package redfish

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"time"

	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// maxBoots is how often the BMC may refuse to boot the medium before a job fails.
const maxBoots = 3

// run polls the BMC and advances the machine's job, until ctx ends.
func (d *Driver) run(ctx context.Context) {
	refusals := 0
	for {
		problem := ""
		if err := d.poll(ctx, &refusals); ctx.Err() != nil {
			return
		} else if err != nil {
			problem = d.presentable(err.Error())
		}
		d.mu.Lock()
		if problem != "" && problem != d.problem {
			d.logger.Warn("cannot control the machine", "error", problem)
		}
		d.problem, d.polled = problem, true
		d.publish()
		d.mu.Unlock()
		select {
		case <-d.wake:
		case <-time.After(time.Duration(d.settings().PollInterval)):
		case <-ctx.Done():
			return
		}
	}
}

// poke makes run poll at once.
func (d *Driver) poke() {
	select {
	case d.wake <- struct{}{}:
	default:
	}
}

// connect dials the BMC. It refuses another machine than that of the record, whose disks may have
// anything. The caller holds the lock.
func (d *Driver) connect(ctx context.Context) (*bmc, error) {
	r, _ := d.current()
	system := r.System
	c := d.settings()
	b, err := dial(ctx, c, d.transport(c), d.pause)
	if err != nil {
		return nil, err
	}
	if !plainName.MatchString(b.system.UUID) {
		return nil, errors.New("the BMC names no UUID, by which the driver tells machines apart")
	}
	if system != "" && system != b.system.UUID {
		return nil, fmt.Errorf("the BMC has the system %q instead of %s; if the machine was replaced, remove %s "+
			"and restart the agent", b.system.UUID, system, d.recordPath())
	}
	return b, nil
}

// poll takes the machine's next step, and returns what makes the host unhealthy.
func (d *Driver) poll(ctx context.Context, refusals *int) error {
	unlock, err := d.lock(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	b, err := d.connect(ctx)
	if err != nil {
		return err
	}
	incomplete := d.survey(b) // no step waits for the inventory, which may need a wipe's boot
	return cmp.Or(d.step(b, refusals), incomplete)
}

// step does what the record asks for. refusals counts the failed boots of the present job.
func (d *Driver) step(b *bmc, refusals *int) (err error) {
	r, _ := d.current()
	switch {
	case !d.isConfirmed():
		return nil
	case r.Stage == stageUnknown:
		return d.enroll(b)
	case r.Stage == stageActive:
		return d.observe(b, r.Guest)
	case r.Stage == stageAvailable && r.Wiped.Disks == 0 && d.hardware().DiskGiB == 0 && b.isOff():
		return d.repeatWipe(0) // an earlier release has kept no inventory, and the BMC needs a boot to name it
	case r.Stage == stageAvailable:
		return d.enroll(b)
	case r.Stage != stageWiping && r.Stage != stageDeploying:
		return nil
	case r.Stage == stageWiping && r.Job.Result == resultOK && !r.Job.Checked:
		return d.checkWipe(b, r)
	case r.Job.Result != "":
		return d.finish(b, r.Job.Result)
	case r.Job.Deadline.IsZero():
		if err = d.boot(b); err != nil && b.ctx.Err() == nil {
			if *refusals++; *refusals < maxBoots {
				return err
			}
			err = d.finish(b, d.presentable(err.Error()))
		}
		*refusals = 0
		return err
	case b.isOff():
		return d.finish(b, "the machine was switched off before the medium had finished")
	case time.Now().Before(r.Job.Deadline):
		return nil
	case r.Job.Begun:
		return d.finish(b, "the medium has not finished within write_timeout")
	}
	return d.finish(b, "the medium has not called within boot_timeout; the machine's screen may show why")
}

// enroll begins the wipe of a new or available machine that is off, if the operator has allowed that. That
// ends a reservation. The permission is a file and no setting, so that it is used once and cannot outlast
// the record.
func (d *Driver) enroll(b *bmc) error {
	system := b.system.UUID
	if host := d.server.hostOf(system); host != "" && host != d.settings().name {
		return fmt.Errorf("the BMC has the machine of the host %s (want another url)", host)
	}
	if !b.isOff() { // it may be in use
		return nil
	}
	if err := os.Remove(d.permissionPath(system)); errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	defer d.poke()
	return d.update(func(r *record) {
		r.System, r.Stage = system, stageWiping
		r.Project = ""
	})
}

// observe notes that a guest was switched on or off by others.
func (d *Driver) observe(b *bmc, g guest) error {
	if b.isOff() == g.StartedAt.IsZero() {
		return nil
	}
	if err := d.notePower(b); err != nil || g.Hidden {
		return err
	}
	e := &driver.Event{InstanceID: g.InstanceID, Type: driver.EventStarted, Time: time.Now()}
	if b.isOff() {
		e.Type = driver.EventStopped
	}
	d.events.Publish(e)
	return nil
}

// boot starts the medium. Each start has a token of its own, so that an earlier one cannot report.
func (d *Driver) boot(b *bmc) error {
	c, token := d.settings(), rand.Text()
	slot, err := findJobSlot(c.Medium)
	if err != nil {
		return err
	}
	h := d.hardware()
	if h.mac() == "" {
		return h.check(c.machine)
	}
	err = d.update(func(r *record) {
		disks := cmp.Or(c.machine.Disks, r.Wiped.Disks)
		if r.Stage == stageDeploying {
			disks = cmp.Or(disks, h.Disks)
		}
		r.Job = job{Token: token, Slot: slot, Image: r.Job.Image, Disks: max(1, disks, r.Job.Disks)}
	})
	if err != nil {
		return err
	}
	if err := b.bootMedium(jobURL(c, token) + "/" + mediumFile); err != nil {
		return err
	}
	return d.update(func(r *record) {
		if !r.Job.Begun {
			r.Job.Deadline = time.Now().Add(time.Duration(c.BootTimeout))
		}
	})
}

// finish ends the job. A failure is recorded even if the BMC does not park the machine, except that
// a wipe does not end before the machine is off: the previous user's system may be running.
func (d *Driver) finish(b *bmc, result string) error {
	parked := b.park()
	r, _ := d.current()
	stillOn := r.Stage == stageWiping && !b.isOff()
	if parked != nil && (result == resultOK || stillOn || b.ctx.Err() != nil) {
		return parked
	}
	err := d.update(func(r *record) {
		succeeded, failed := stageActive, stageDeployFailed
		if r.Stage == stageWiping {
			succeeded, failed = stageAvailable, stageWipeFailed
		}
		if r.Stage, r.Job = succeeded, (job{}); result != resultOK {
			r.Stage, r.Failure = failed, result
		}
	})
	if err == nil {
		err = os.RemoveAll(d.drivePath()) // it may have passwords
	}
	return cmp.Or(err, parked)
}
