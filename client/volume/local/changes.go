package local

import (
	"context"
	"errors"
	"net"
	"slices"

	"github.com/kilonova-cloud/kilonova/client/volume"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
	"github.com/kilonova-cloud/kilonova/plugins/nbd"
)

// An engine notes in a bitmap which parts of its host's copy it writes. When it ends in order, the
// bitmap is added to the marks in the state. Any other change of the data voids the marks.

const (
	bitmapName = "changes" // also of its export
	maxBits    = 1 << 20
	// maxClients limits the connections that an engine accepts at a time.
	maxClients = 100
)

// mark is a moment of a copy.
type mark struct {
	Name string
	// Changed has a bit for each granule that was written since, without the zero bytes at its end.
	Changed []byte `json:",omitempty"`
}

// granule returns the bytes for which a bit stands in a disk of a size.
func granule(size int64) int64 {
	g := int64(clusterSize)
	for size/g > maxBits {
		g *= 2
	}
	return g
}

func (m *mark) add(e volume.Extent, granule int64) {
	for i := e.Offset / granule; i*granule < e.Offset+e.Length; i++ {
		m.Changed = append(m.Changed, make([]byte, max(int(i/8)+1-len(m.Changed), 0))...)
		m.Changed[i/8] |= 1 << (i % 8)
	}
}

func (m *mark) changes(size int64) *volume.Changes {
	c, g := &volume.Changes{}, granule(size)
	for i := range 8 * int64(len(m.Changed)) {
		if m.Changed[i/8]&(1<<(i%8)) == 0 {
			continue
		}
		if n := len(c.Extents); n == 0 || c.Extents[n-1].Offset+c.Extents[n-1].Length < i*g {
			c.Extents = append(c.Extents, volume.Extent{Offset: i * g})
		}
		c.Extents[len(c.Extents)-1].Length += min(g, size-i*g)
	}
	return c
}

// voidMarks is for a change that no bitmap notes.
func (s *state) voidMarks() { s.Marks, s.Noting = nil, false }

// ExportChanges implements volume.Tracker. It knows the changes that engines on this host have made.
func (s *Store) ExportChanges(ctx context.Context, l *volumes.Layout, since, name string) (disk *driver.Volume,
	changes *volume.Changes, release func(), err error) {
	disk, release, err = s.export(ctx, l, func(ctx context.Context, v *vol) (paths []string, done func(), err error) {
		if !slices.Contains(l.InSync(), v.host) {
			return v.obtain(ctx, l, "")
		}
		done = v.holdLayers()
		v.marking.Add(1)
		defer v.marking.Add(-1)
		err = v.interrupt(ctx, func() error {
			v.mergeRounds = 0
			if err := v.freeze(ctx, randomName(), ""); err != nil {
				return err
			}
			paths = v.pathsOf(v.state.get().Frozen)
			changes, err = v.addMark(since, name)
			return err
		})
		if err != nil {
			done()
		}
		return paths, done, err
	})
	return disk, changes, release, err
}

// addMark keeps two marks, and returns the changes since the first. A mark that exists stays as old as it is.
func (v *vol) addMark(since, name string) (changes *volume.Changes, err error) {
	size, err := v.size()
	if err != nil {
		return nil, err
	}
	err = v.updateState(func(s *state) {
		if s.Noting {
			s.voidMarks()
		}
		s.Marks = slices.DeleteFunc(s.Marks, func(m mark) bool { return m.Name != since && m.Name != name })
		if i := slices.IndexFunc(s.Marks, func(m mark) bool { return m.Name == since }); i >= 0 {
			changes = s.Marks[i].changes(size)
		}
		if !slices.ContainsFunc(s.Marks, func(m mark) bool { return m.Name == name }) {
			s.Marks = append(s.Marks, mark{Name: name})
		}
	})
	return changes, err
}

// closeGate takes all connections of the next engine, ahead of the guests. QEMU can only add a bitmap
// once it serves, and they must not write before that.
func (v *vol) closeGate(socket string) error {
	v.openGate()
	for len(v.gate) < maxClients && (len(v.state.get().Marks) > 0 || v.marking.Load() > 0) {
		conn, err := net.Dial("unix", socket)
		if err != nil {
			break // the marks become void
		}
		v.gate = append(v.gate, conn)
	}
	return nil
}

func (v *vol) openGate() {
	for _, conn := range v.gate {
		_ = conn.Close()
	}
	v.gate = nil
}

// startNoting calls start, which starts the engine of a plan, and gives that its bitmap.
func (v *vol) startNoting(ctx context.Context, p enginePlan, start func() error) error {
	defer v.openGate()
	own := slices.Index(p.Members, v.host)
	if own < 0 {
		return start()
	}
	err := v.updateState(func(s *state) {
		if s.Noting || len(v.gate) < maxClients { // writes of the last engine, or of this one, are not noted
			s.voidMarks()
		}
		s.Noting = len(s.Marks) > 0
	})
	if err == nil {
		err = start()
	}
	if err != nil || !v.state.get().Noting {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, v.store.cfg.CopyTimeout/2)
	defer cancel()
	d := v.daemon(engineDaemon)
	size, err := v.size()
	err = errors.Join(err, d.Call(ctx, "block-dirty-bitmap-add",
		node{"node": memberNode(own), "name": bitmapName, "granularity": granule(size)}, nil))
	if written, statErr := v.engineHasWritten(ctx); err != nil || statErr != nil || written {
		return v.updateState((*state).voidMarks)
	}
	return v.updateRun(func(r *runState) { r.Engine.Bitmap = true })
}

// prepareHarvest connects to the engine while it has the guests' socket. The function that it returns adds
// the bitmap to the marks if the engine is drained, and must be called. A failure only voids the marks.
func (v *vol) prepareHarvest(ctx context.Context, e *engineRecord) (harvest func(drained bool)) {
	if e == nil || !e.Bitmap || !v.listens(engineDaemon) {
		return func(bool) {}
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), v.store.cfg.CopyTimeout)
	conn, err := nbd.Connect(ctx, v.socket())
	return func(drained bool) {
		defer cancel()
		if err == nil {
			defer conn.Close()
		}
		if err == nil && drained {
			err = v.harvest(ctx, conn, memberNode(slices.Index(e.Plan.Members, v.host)))
		}
		if err != nil {
			v.log.Debug("the next backup will read all data", "error", err)
		}
	}
}

func (v *vol) harvest(ctx context.Context, conn *nbd.Conn, member string) error {
	d := v.daemon(engineDaemon)
	size, err := v.size()
	if err != nil {
		return err
	}
	if err := d.Call(ctx, "block-dirty-bitmap-disable", node{"node": member, "name": bitmapName}, nil); err != nil {
		return err
	}
	if err := d.Call(ctx, "block-export-add", node{"type": "nbd", "id": exportID(bitmapName), "name": bitmapName,
		"node-name": member, "bitmaps": []string{bitmapName}}, nil); err != nil {
		return err
	}
	var written []volume.Extent
	if err := conn.Dirty(bitmapName, bitmapName, func(offset, length int64) {
		written = append(written, volume.Extent{Offset: offset, Length: length})
	}); err != nil {
		return err
	}
	return v.updateState(func(s *state) {
		s.Noting = false
		for i := range s.Marks {
			for _, e := range written {
				s.Marks[i].add(e, granule(size))
			}
		}
	})
}
