package local

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// The functions of this file run on the host of the engine, with the front locked.

// failures are the reasons why copies cannot be written.
type failures map[structs.HostID]error

func (f failures) join() (err error) {
	for _, host := range slices.Sorted(maps.Keys(f)) {
		err = errors.Join(err, fmt.Errorf("copy on host %s: %w", host, f[host]))
	}
	return err
}

// joining returns the host of a rebuilt copy that the layout does not yet call in sync, or "".
func (v *vol) joining(l *volumes.Layout) structs.HostID {
	if s := v.state.get(); s.JoiningAt == l.Generation {
		return s.Joining
	}
	return ""
}

// members returns the hosts whose copies must get every write. The first one serves the reads and is
// in sync: this host, if possible.
func (v *vol) members(l *volumes.Layout) []structs.HostID {
	hosts := l.InSync()
	if i := slices.Index(hosts, v.host); i > 0 {
		hosts[0], hosts[i] = hosts[i], hosts[0]
	}
	if host := v.joining(l); host != "" {
		hosts = append(hosts, host)
	}
	return hosts
}

// forEach calls f for all hosts at once.
func forEach(hosts []structs.HostID, f func(i int, host structs.HostID) error) failures {
	errs := make([]error, len(hosts))
	var wg sync.WaitGroup
	for i, host := range hosts {
		wg.Go(func() { errs[i] = f(i, host) })
	}
	wg.Wait()
	failed := failures{}
	for i, err := range errs {
		if err != nil {
			failed[hosts[i]] = err
		}
	}
	return failed
}

// askMembers sends a request to all members and returns their answers in order. If some fail, it
// drops them and returns an error.
func (v *vol) askMembers(ctx context.Context, l *volumes.Layout, r request) ([]*response, error) {
	members := v.members(l)
	if len(members) == 0 {
		return nil, v.noData()
	}
	answers := make([]*response, len(members))
	failed := forEach(members, func(i int, host structs.HostID) (err error) {
		answers[i], err = v.askRepeatedly(ctx, l, host, r)
		if err == nil && (r.Op == opStatus || r.Op == opOpen) && answers[i].Size < l.SizeGiB*gib {
			return fmt.Errorf("it has %d bytes (want %d GiB)", answers[i].Size, l.SizeGiB)
		}
		return err
	})
	if len(failed) > 0 {
		return nil, v.drop(ctx, l, failed)
	}
	return answers, nil
}

// drop asks the servers to mark copies stale, unless no other remains. It always returns an error,
// because the caller cannot continue with its layout.
func (v *vol) drop(ctx context.Context, l *volumes.Layout, failed failures) error {
	cause := failed.join()
	if ctx.Err() != nil {
		return errors.Join(cause, ctx.Err())
	}
	if !slices.ContainsFunc(v.members(l), func(h structs.HostID) bool { return failed[h] == nil }) {
		if structs.IsKind(cause, structs.KindConflict) {
			_, _ = v.refresh(ctx) // the copies may know a newer generation
		}
		return cause
	}
	change := &volumes.CopyChange{Failed: slices.Sorted(maps.Keys(failed)), Reason: cause.Error()}
	if host := v.joining(l); failed[host] == nil {
		change.Rebuilt = host
	}
	v.log.Warn("reporting failed copies", "hosts", change.Failed, "error", cause)
	return v.changeCopies(ctx, l, change)
}

// reportRebuilt asks the servers to call a member's copy in sync. Like drop, it returns an error.
func (v *vol) reportRebuilt(ctx context.Context, l *volumes.Layout, host structs.HostID) error {
	if _, _, err := v.survey(ctx, l); err != nil {
		return err
	}
	err := v.changeCopies(ctx, l, &volumes.CopyChange{Rebuilt: host})
	if errors.Is(err, errNewLayout) {
		v.log.Info("copy rebuilt", "host", host)
	}
	return err
}

// changeCopies returns errNewLayout when the servers have made the change.
func (v *vol) changeCopies(ctx context.Context, l *volumes.Layout, change *volumes.CopyChange) error {
	if err := v.store.step(); err != nil {
		return err
	}
	change.VolumeID, change.Generation = v.id, l.Generation
	limited, cancel := context.WithTimeout(ctx, v.store.cfg.CopyTimeout)
	defer cancel()
	next, err := v.store.cfg.Cluster.ChangeCopies(limited, change)
	if structs.IsKind(err, structs.KindConflict) {
		_, _ = v.refresh(ctx)
	}
	if err != nil {
		return fmt.Errorf("cannot report a change of the copies of volume %s: %w", v.id, err)
	}
	_ = v.learn(next) // a refusal means that an even newer layout is known
	return errNewLayout
}

// survey fences and describes all members. It drops those that may have lost writes with their power. It
// reports whether they may differ in writes that a guest is going to repeat. If no guest is going to, it
// keeps one of them and drops the others.
func (v *vol) survey(ctx context.Context, l *volumes.Layout) (statuses []*response, unsettled bool, err error) {
	if statuses, err = v.askMembers(ctx, l, request{Op: opStatus}); err != nil {
		return nil, false, err
	}
	rebooted := failures{}
	for i, host := range v.members(l) {
		if statuses[i].Rebooted {
			rebooted[host] = errors.New("its host has rebooted, and may have lost writes that were not flushed")
		}
	}
	switch {
	case len(rebooted) > 0 && len(rebooted) < len(statuses):
		return nil, false, v.drop(ctx, l, rebooted)
	case len(rebooted) > 0 && v.run.get().Unflushed:
		return nil, false, fmt.Errorf("%w; detach the volume to go on with that copy", rebooted.join())
	case !v.mayDiffer(statuses):
		return statuses, false, nil
	}
	if v.run.get().Served {
		return statuses, true, nil
	}
	failed := failures{}
	for _, host := range v.members(l)[1:] {
		failed[host] = errors.New("it may differ after an engine has ended together with its guests")
	}
	return nil, false, v.drop(ctx, l, failed)
}

func (v *vol) mayDiffer(statuses []*response) bool {
	settled := v.run.get().Settled
	for _, s := range statuses {
		if s.OpenBy == "" {
			return false
		}
		settled = settled && s.OpenBy == v.host
	}
	return len(statuses) > 1 && !settled
}

// closeMembers tells the copies that the engine has ended. If the engine stays on this host, copies
// that cannot be reached are told later; otherwise the new layout ends their replicas.
func (v *vol) closeMembers(ctx context.Context, l *volumes.Layout) error {
	r := v.run.get()
	if len(r.Opened) == 0 {
		return nil
	}
	limited, cancel := context.WithTimeout(ctx, v.store.cfg.CopyTimeout/4)
	defer cancel()
	failed := forEach(r.Opened, func(_ int, host structs.HostID) error {
		_, err := v.ask(limited, l, host, request{Op: opClose, Settled: r.Settled})
		return err
	})
	if err := ctx.Err(); err != nil {
		return err
	}
	defer v.mergeWorker.wake()
	return v.updateRun(func(r *runState) {
		r.Opened = slices.DeleteFunc(r.Opened, func(h structs.HostID) bool {
			return failed[h] == nil || l.Engine != v.host || !slices.Contains(v.members(l), h)
		})
		r.Settled = r.Settled && len(r.Opened) > 0
	})
}
