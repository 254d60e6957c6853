package storetest

import (
	"context"
	"slices"
	"uuid"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/client/volume"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Manage returns the call of Manager.Manage.
func Manage(name string) Method {
	return func(ctx context.Context, s volume.Store, l *volumes.Layout) error {
		return s.(volume.Manager).Manage(ctx, l, name)
	}
}

// Unmanage is the call of Manager.Unmanage.
func Unmanage(ctx context.Context, s volume.Store, l *volumes.Layout) error {
	return s.(volume.Manager).Unmanage(ctx, l)
}

// unmanaged returns what the host of the first copy has of an unmanaged volume.
func (s *suite) unmanaged(v *Volume) []volumes.Manageable {
	name := volume.UnmanagedName(v.ID)
	only := ""
	if s.Shared != nil && s.Shared.KeepsSnapshots { // the tests share the pool, whose list takes long
		only = name
	}
	found, err := s.cluster.Store(s.Copies[0]).(volume.Manager).Unmanaged(s.Context(), only)
	require.NoError(s, err)
	return slices.DeleteFunc(found, func(m volumes.Manageable) bool {
		return !slices.Contains([]string{name, name + ".raw", name + ".qcow2"}, m.Name)
	})
}

// handOver unmanages and deletes a volume, and returns a new one with its data. call calls the new methods.
func (s *suite) handOver(old *Volume, call func(*Volume, Method)) *Volume {
	call(old, Unmanage)
	old.Abandon()
	for _, host := range s.Copies {
		old.Must(host, Delete)
	}
	found := s.unmanaged(old)
	require.Len(s, found, 1)
	require.Equal(s, volumes.Manageable{Name: found[0].Name, SizeGiB: 1}, found[0])
	v := s.cluster.Place(s.Copies...)
	call(v, Manage(found[0].Name))
	require.Empty(s, s.unmanaged(old))
	return v
}

func (s *suite) manage() {
	v, id := s.create(volume.Source{Image: s.imageFile(1)}), structs.SnapshotID(uuid.NewV4().String())
	v.Update(func(l *volumes.Layout) { l.Generation += 10 }) // which the next volume must not inherit
	v.Must("", Snapshot(id))
	found, err := s.cluster.Store(s.Copies[0]).(volume.Manager).Snapshots(s.Context(), v.Layout())
	require.NoError(s, err)
	require.Equal(s, []volumes.Manageable{{Name: string(id), SizeGiB: 1}}, found)
	keeps := s.Shared != nil && s.Shared.KeepsSnapshots
	if !keeps {
		require.True(s, structs.IsKind(v.Try("", Unmanage), structs.KindInvalid), "a snapshot would be lost")
		v.Must("", DeleteSnapshot(id))
	}
	if v = s.handOver(v, func(v *Volume, m Method) { s.twice(v, "", m) }); keeps {
		s.expectExport(v, id, 1)
	}
	s.fill(v.Attach(s.Guest), 0, 2)
	v.Detach(s.Guest)
	s.expectLastCopy(v, "", 1, 2)
	if !s.NoData {
		failed := s.cluster.Place(s.Copies...)
		require.Equal(s, structs.KindNotFound, structs.KindOf(failed.Try("", Manage("none.raw"))))
		require.Equal(s, structs.KindInvalid, structs.KindOf(failed.Try("", Manage("../a.raw"))))
		require.Equal(s, structs.KindNotFound, structs.KindOf(failed.Try("", Unmanage)))
	}
}

func (s *suite) crashInManage() {
	if s.NoData {
		return
	}
	v := s.create(volume.Source{Image: s.imageFile(1)})
	s.eachStep(func(_ byte, crash crasher) {
		v = s.handOver(v, func(v *Volume, m Method) { crash(v, "", m, nil) })
		s.expectExport(v, "", 1)
	})
}
