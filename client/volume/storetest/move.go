package storetest

import (
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/client/volume"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
)

// mover calls a method on the guest's host, where it stalls at one step. It then takes the volume from
// that host, calls meanwhile, and waits until the method has ended, with whatever result.
type mover func(v *Volume, m Method, meanwhile func())

// eachMove runs round with a stall at the first step, at the second, and so on, until its method ends
// before that step.
func (s *suite) eachMove(round func(n byte, move mover)) {
	for step, stalled := s.FirstStep, true; stalled; step += s.Stride {
		require.Less(s, step, 200, "the steps do not end")
		s.Logf("move at step %d", step)
		round(byte(step), func(v *Volume, m Method, meanwhile func()) {
			reached, resume := s.cluster.StallAt(s.Guest, step)
			ended := make(chan struct{})
			go func() {
				defer close(ended)
				_ = v.Try(s.Guest, m)
			}()
			defer func() {
				resume()
				<-ended
			}()
			select {
			case <-reached:
			case <-ended:
				stalled = false
				resume()
			}
			v.Update(func(l *volumes.Layout) {
				l.Use()
				l.TakeOver(s.other(), 1)
			})
			meanwhile()
		})
	}
}

// expectAndDelete checks the volume on the other host, and frees its daemons for the next round.
func (s *suite) expectAndDelete(v *Volume, values ...byte) {
	s.Helper()
	s.expect(v.Attach(s.other()), values...)
	v.Abandon()
	v.Must(s.Guest, Delete)
	v.Must("", Delete)
}

func (s *suite) moveInCreate() {
	s.eachMove(func(n byte, move mover) {
		v := s.cluster.Place(s.Guest)
		create := Create(volume.Source{Image: s.imageFile(n, n)})
		move(v, create, func() {
			v.Must("", create)
			s.fill(v.Attach(s.other()), 255)
		})
		v.Detach(s.other())
		s.expectAndDelete(v, 255, n)
	})
}

func (s *suite) moveInSnapshot() {
	s.eachMove(func(n byte, move mover) {
		v := s.create(volume.Source{Image: s.imageFile(n)})
		move(v, Snapshot("only"), func() {
			v.Must("", Snapshot("only"))
			s.fill(v.Attach(s.other()), 255)
		})
		s.expectExport(v, "only", n)
		s.expectAndDelete(v, 255)
	})
}

// moveInRevert checks that the old engine does not undo what a guest writes after the new one is done.
func (s *suite) moveInRevert() {
	s.eachMove(func(n byte, move mover) {
		v := s.create(volume.Source{Image: s.imageFile(n, n)})
		v.Must("", Snapshot("only"))
		move(v, Revert("only"), func() {
			v.Must("", Revert("only"))
			s.fill(v.Attach(s.other()), 255)
		})
		v.Detach(s.other())
		s.expectAndDelete(v, 255, n)
	})
}

// moveInConnect checks that a host cannot slip past a fence by connecting at the same time.
func (s *suite) moveInConnect() {
	s.eachMove(func(n byte, move mover) {
		v := s.create(volume.Source{Image: s.imageFile(n)})
		disk := v.Attach(s.Guest)
		v.Must(s.Guest, Disconnect)
		var err error
		move(v, Connect, func() { err = v.Try("", Fence) })
		if err != nil {
			require.True(s, s.Shared.CannotEvict, err)
			v.Must("", Fence)
		}
		require.Error(s, writeZeros(s.Context(), disk))
		s.expectAndDelete(v, n)
	})
}
