package job

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/duty"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/event"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Lead is the leader as a duty sees it. cluster.Lead implements it.
type Lead interface {
	duty.Lead
	Events() *event.Broker
}

const (
	// pace is the least time between two rounds, in which further changes gather.
	pace = 20 * time.Millisecond
	// retryPause passes after changes of hosts, which concern all jobs, and after errors of the cluster.
	retryPause = time.Second
)

// keeper is the duty that keeps all jobs as their users want them. It has only timers of its own, so a
// new leader continues from the state.
type keeper struct {
	*Service
	lead     Lead
	logger   hclog.Logger
	due      map[jobs.Key]time.Time // when a job needs its next turn
	memories map[jobs.Key]memory
}

// Keep keeps all jobs until ctx ends. Only the leader may call it.
func (s *Service) Keep(ctx context.Context, lead Lead, logger hclog.Logger) {
	k := &keeper{Service: s, lead: lead, logger: logger, due: map[jobs.Key]time.Time{},
		memories: map[jobs.Key]memory{}}
	for ctx.Err() == nil {
		k.follow(ctx)
	}
}

// follow gives every job a turn, and then those that changes concern. It returns if it has missed
// changes, or if the first job was created.
func (k *keeper) follow(ctx context.Context) {
	rd := k.lead.Stale()
	wants := []event.Want{{Table: "jobs"}}
	idle := k.wakeAll(rd, 0) == 0
	if !idle { // a cluster without jobs does not pay for them
		wants = append(wants, event.Want{Table: "instances"}, event.Want{Table: "hosts"},
			event.Want{Table: "orphans"}, event.Want{Table: "ports", ID: nomadlike.PortLeavesDevice},
			event.Want{Table: "job_slots"}, event.Want{Table: "job_deployments"})
	}
	changes, _ := k.lead.Events().Subscribe(rd.Index(), wants...)
	for ctx.Err() == nil {
		k.round(ctx)
		select {
		case <-time.After(pace):
		case <-ctx.Done():
		}
		events, whole := k.await(ctx, changes)
		if !whole || idle && len(events) > 0 {
			return
		}
		k.note(events)
	}
}

// await returns the next changes, or none when a job is due.
func (k *keeper) await(ctx context.Context, changes *event.Subscription) (events []event.Event, whole bool) {
	if len(k.due) > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, slices.MinFunc(slices.Collect(maps.Values(k.due)), time.Time.Compare))
		defer cancel()
	}
	events, whole, _ = changes.Next(ctx)
	return events, whole
}

func (k *keeper) note(events []event.Event) {
	rd, hosts := k.lead.Stale(), false
	for _, e := range events {
		switch v := e.Entity.(type) {
		case *jobs.Job:
			k.tryAgain(v.Key, 0)
		case *jobs.Slot:
			k.wake(v.Key, 0)
		case *jobs.Deployment:
			k.wake(v.Key, 0)
		case *instances.Instance:
			k.wakeFor(rd, v.ID)
		case *networks.Port: // it leaves a device
			k.wakeFor(rd, structs.InstanceID(e.Before.(*networks.Port).DeviceID))
		case *instances.Orphan:
			hosts = true
		case *instances.Host:
			old, _ := e.Before.(*instances.Host)
			hosts = hosts || old == nil || e.Deleted || old.Status != v.Status || old.Disabled != v.Disabled ||
				(old.Fence == nil) != (v.Fence == nil)
		}
	}
	if hosts {
		k.wakeAll(rd, retryPause)
	}
}

func (k *keeper) wakeFor(rd state.Reader, id structs.InstanceID) {
	if slot := jobs.SlotOf(rd, id); slot != nil {
		k.wake(slot.Key, 0)
	}
}

// wake gives a job a turn after a time, or earlier.
func (k *keeper) wake(key jobs.Key, after time.Duration) {
	at := time.Now().Add(after)
	if old, ok := k.due[key]; !ok || at.Before(old) {
		k.due[key] = at
	}
}

// tryAgain is wake that also ends the pauses after refused actions.
func (k *keeper) tryAgain(key jobs.Key, after time.Duration) {
	k.wake(key, after)
	for _, p := range k.memories[key].pauses {
		p.until = time.Time{}
	}
}

func (k *keeper) wakeAll(rd state.Reader, after time.Duration) (count int) {
	for j := range jobs.All(rd) {
		k.tryAgain(j.Key, after)
		count++
	}
	return count
}

// round gives each project one turn, for its job that has waited longest.
func (k *keeper) round(ctx context.Context) {
	now, chosen := time.Now(), map[structs.ProjectID]jobs.Key{}
	for key, at := range k.due {
		if other, taken := chosen[key.ProjectID]; !at.After(now) && (!taken || at.Before(k.due[other])) {
			chosen[key.ProjectID] = key
		}
	}
	for _, key := range chosen {
		delete(k.due, key)
		if err := duty.Do(ctx, subjectOf(key), func() error { return k.turn(ctx, key) }); err != nil {
			k.due[key] = time.Now().Add(retryPause)
		}
	}
}

// subjectOf names a job in the status of a duty.
func subjectOf(key jobs.Key) string { return "job " + key.Job + " of project " + string(key.ProjectID) }
