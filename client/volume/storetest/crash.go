package storetest

import (
	"fmt"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/client/volume"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// crasher calls a method that crashes at one step, calls meanwhile if there is one, and repeats the
// method in a new store.
type crasher func(v *Volume, host structs.HostID, m Method, meanwhile func())

// eachStep runs round with a crash at the first step, at the second, and so on, until its methods
// end before that step.
func (s *suite) eachStep(round func(n byte, crash crasher)) {
	for step, happened := s.FirstStep, true; happened; step += s.Stride {
		require.Less(s, step, 200, "the steps do not end")
		s.Logf("crash at step %d", step)
		happened = false
		round(byte(step), func(v *Volume, host structs.HostID, m Method, meanwhile func()) {
			s.Helper()
			s.cluster.CrashAt(step)
			_ = v.Try(host, m)
			happened = s.cluster.CrashAt(0) || happened
			if meanwhile != nil {
				meanwhile()
			}
			v.Must(host, m)
		})
	}
}

// crashInCreate also covers Delete.
func (s *suite) crashInCreate() {
	s.eachStep(func(n byte, crash crasher) {
		v := s.cluster.Place(s.Copies...)
		crash(v, "", Create(volume.Source{Image: s.imageFile(n)}), nil)
		s.expectLastCopy(v, "", n, 0)
		v.Abandon()
		for _, host := range s.Copies {
			crash(v, host, Delete, nil)
			require.Nil(s, s.found(host, v))
		}
	})
}

// crashInConnect also covers Fence and Disconnect.
func (s *suite) crashInConnect() {
	v := s.create(volume.Source{})
	var last byte
	s.eachStep(func(n byte, crash crasher) {
		v.Use(s.Guest)
		crash(v, s.Guest, Connect, nil)
		disk := v.Connect(s.Guest)
		s.expect(disk, last)
		v.Update(func(l *volumes.Layout) { l.Generation++ })
		crash(v, "", Fence, nil)
		s.fill(disk, n)
		last = n
		crash(v, s.Guest, Disconnect, nil)
		v.Use()
	})
	s.expectLastCopy(v, "", last)
}

// crashInSnapshot also covers DeleteSnapshot.
func (s *suite) crashInSnapshot() {
	v := s.create(volume.Source{})
	disk := v.Attach(s.Guest)
	var previous structs.SnapshotID = "none"
	var last byte
	s.eachStep(func(n byte, crash crasher) {
		id := structs.SnapshotID(fmt.Sprint(n))
		s.fill(disk, n)
		crash(v, "", Snapshot(id), func() { s.fill(disk, 0, n) })
		s.fill(disk, 255)
		crash(v, "", DeleteSnapshot(previous), nil)
		s.expectExport(v, id, n)
		s.expect(disk, 255, n)
		previous, last = id, n
	})
	v.Detach(s.Guest)
	s.expectLastCopy(v, previous, last)
}

func (s *suite) crashInRevert() {
	v := s.create(volume.Source{Image: s.imageFile(1)})
	v.Must("", Snapshot("only"))
	s.eachStep(func(n byte, crash crasher) {
		disk := v.Attach(s.Guest)
		s.expect(disk, 1, 0)
		s.fill(disk, 255, n)
		v.Detach(s.Guest)
		crash(v, "", Revert("only"), nil)
	})
	s.expectLastCopy(v, "", 1, 0)
}

func (s *suite) crashInGrow() {
	v := s.create(volume.Source{})
	disk := v.Attach(s.Guest)
	s.eachStep(func(n byte, crash crasher) {
		sizeGiB := int64(n) + 1
		crash(v, "", Grow(sizeGiB), func() { s.fill(disk, n) })
		v.Update(func(l *volumes.Layout) { l.SizeGiB = sizeGiB })
		s.expect(disk, n)
		if !s.NoData {
			Fill(s, disk, sizeGiB*gib-BlockSize, n)
		}
	})
}

func (s *suite) crashInExport() {
	v := s.create(volume.Source{})
	disk := v.Attach(s.Guest)
	s.eachStep(func(n byte, crash crasher) {
		s.fill(disk, n)
		crash(v, "", Export(""), func() { s.fill(disk, 0, n) })
		s.expectExport(v, "", n, n)
	})
}
