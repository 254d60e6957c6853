package local

import (
	"context"
	"slices"
	"time"

	"github.com/kilonova-cloud/kilonova/client/volume/qemuimg"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/atomicfile"
	"github.com/kilonova-cloud/kilonova/plugins/diskspace"
)

// Busy guests are interrupted at most maxMergeRounds times to merge the top layer, and then left
// alone for mergeRest.
const (
	maxMergeRounds = 3
	mergeRest      = 10 * time.Minute
)

// merge is the writing of a layer into the one below it, which has no name.
type merge struct {
	cancel context.CancelFunc
	ended  chan struct{}
}

// stopMerge returns when no merge writes or is going to take effect. The caller holds files.
func (v *vol) stopMerge() {
	if v.merging != nil {
		v.merging.cancel()
		<-v.merging.ended
		v.merging = nil
	}
}

// mergeLayers removes one layer without a name.
func (v *vol) mergeLayers(ctx context.Context) (again bool, err error) {
	if v.mergeable() < 0 {
		return false, nil
	}
	if v.isBeingRead() {
		return true, nil
	}
	if err := v.store.merges.lock(ctx); err != nil {
		return false, err
	}
	defer v.store.merges.unlock()
	var run func() error
	err = v.withLock(ctx, func() (err error) {
		if time.Since(v.lastRound) > mergeRest {
			v.mergeRounds = 0
		}
		i := v.mergeable()
		switch {
		case i < 0 || v.isBeingRead():
			again = true
		case i < len(v.state.get().Frozen)-1 || !v.isServed():
			run, err = v.beginMerge(ctx, i)
		case v.mergeRounds < maxMergeRounds:
			v.mergeRounds, v.lastRound = v.mergeRounds+1, time.Now()
			run = func() error { return v.interrupt(ctx, func() error { return v.mergeTop(ctx) }) }
		default:
			again = true
		}
		return err
	})
	if run == nil {
		return again, err
	}
	return true, run()
}

// mergeable returns the index of the highest frozen layer without a name that has a frozen one above
// it. Failing that, it returns that of one below the top, or -1.
func (v *vol) mergeable() int {
	s := v.state.get()
	if l, _ := v.current(); l == nil || s.Top == "" || !slices.Contains(l.InSync(), v.host) {
		return -1
	}
	free := func(i int) bool {
		if i < 0 || s.Frozen[i].Snapshot != "" {
			return false
		}
		size, _ := v.size() // the merge reports an error
		return !isRaw(s.Frozen[i].File) || size < rawLimit
	}
	last := len(s.Frozen) - 1
	for i := last - 1; i >= 0; i-- {
		if free(i) {
			return i
		}
	}
	if free(last) {
		return last
	}
	return -1
}

// isBeingRead reports whether layers have readers, or a rebuild is between its rounds.
func (v *vol) isBeingRead() bool {
	l, _ := v.current()
	return v.readers.Load() > 0 || l != nil && time.Since(time.Unix(0, v.lastRead.Load())) < v.store.stallTimeout() &&
		slices.ContainsFunc(l.Copies, func(c volumes.Copy) bool { return c.Stale })
}

// isServed reports whether a daemon writes to the top layer, or is about to.
func (v *vol) isServed() bool {
	r := v.run.get()
	return r.Replica != nil || r.Engine != nil || r.Loan != nil || len(r.Opened) > 0
}

// beginMerge returns the function that merges the layer above i into i. The caller holds files, and
// calls the function without.
//
// A daemon may read both layers meanwhile. The clusters that change in the lower one are those that
// the upper one hides. For the same reason a merge can be interrupted at any point.
func (v *vol) beginMerge(ctx context.Context, i int) (func() error, error) {
	chain, err := v.prepareMerge(i)
	if err != nil {
		return nil, err
	}
	running, cancel := context.WithCancel(ctx)
	m := &merge{cancel: cancel, ended: make(chan struct{})}
	v.merging = m
	return func() error {
		defer cancel()
		err := qemuimg.Commit(running, chain, v.store.cfg.RebuildRate)
		close(m.ended)
		return v.withLock(ctx, func() error {
			if v.merging != m {
				return nil
			}
			v.merging = nil
			if err != nil {
				return err
			}
			return v.finishMerge(i)
		})
	}, nil
}

// prepareMerge gives layer i a new token, since its data is about to change.
func (v *vol) prepareMerge(i int) (node, error) {
	paths := v.paths()[:i+2]
	size, err := virtualSize(paths[i+1])
	if err != nil {
		return nil, err
	}
	// The reserve is there to be used for this: the merge frees space in the end.
	growth := min(diskspace.Allocated(paths[i+1]), max(size-diskspace.Allocated(paths[i]), 0))
	if space, err := v.store.space(); err == nil && space.Exhausted(growth) {
		return nil, structs.Errorf(structs.KindNoCapacity, "%s lacks the space to merge layers", v.store.cfg.Dir)
	}
	return v.store.chain(paths), v.updateState(func(s *state) { s.Frozen[i].Token = randomName() })
}

// finishMerge puts the file of layer i in the place of the one above it. Daemons are then replaced,
// which frees the space of that one.
func (v *vol) finishMerge(i int) error {
	if err := atomicfile.Sync(v.paths()[i]); err != nil {
		return err
	}
	defer v.frontWorker.wake()
	defer v.copyWorker.wake()
	return v.updateLayers(func(s *state) {
		if i == len(s.Frozen)-1 {
			s.Top = s.Frozen[i].File
		} else {
			s.Frozen[i+1].File = s.Frozen[i].File
		}
		s.Frozen = slices.Delete(s.Frozen, i, i+1)
	})
}

// mergeTop runs while guests wait. It merges a small top layer, and freezes a large one to be merged
// in the background.
func (v *vol) mergeTop(ctx context.Context) error {
	s := v.state.get()
	i := len(s.Frozen) - 1
	if i < 0 || v.mergeable() != i || v.isBeingRead() {
		return nil
	}
	if diskspace.Allocated(v.path(s.Top)) > smallLayer {
		return v.freeze(ctx, randomName(), "")
	}
	// A small file can still discard much.
	ctx, cancel := context.WithTimeout(ctx, v.store.cfg.CopyTimeout/4)
	defer cancel()
	chain, err := v.prepareMerge(i)
	if err == nil {
		err = qemuimg.Commit(ctx, chain, 0)
	}
	if err != nil {
		return err
	}
	return v.finishMerge(i)
}
