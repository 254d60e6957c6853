package volume

import (
	"context"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/internal/uuids"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Manager is a Store that can make volumes of existing data, and give the data back. The methods with a
// layout are called on the host of the volume's engine.
type Manager interface {
	// Unmanaged returns the data that could become volumes. With a name it may leave out the rest.
	Unmanaged(ctx context.Context, name string) ([]volumes.Manageable, error)
	// Manage is Create with the data of a name, which Unmanaged no longer returns afterwards.
	Manage(ctx context.Context, l *volumes.Layout, name string) error
	// Unmanage puts the data of a volume without guests where Unmanaged finds it, under a name that begins
	// with UnmanagedName. It returns KindInvalid and changes nothing if snapshots would be lost. Only Delete
	// may follow.
	Unmanage(ctx context.Context, l *volumes.Layout) error
	// Snapshots returns the snapshots that a volume has in the store.
	Snapshots(ctx context.Context, l *volumes.Layout) ([]volumes.Manageable, error)
}

// Renamer is a Manager whose snapshots can have names that other programs have chosen.
type Renamer interface {
	// RenameSnapshot gives the snapshot with a name an id.
	RenameSnapshot(ctx context.Context, l *volumes.Layout, name string, id structs.SnapshotID) error
}

// UnmanagedName returns the name of a volume's data after Manager.Unmanage, without an extension.
func UnmanagedName(id structs.VolumeID) string { return "volume-" + string(id) }

// CheckNoSnapshots returns the refusal of Manager.Unmanage if a volume has snapshots.
func CheckNoSnapshots(ctx context.Context, m Manager, l *volumes.Layout) error {
	found, err := m.Snapshots(ctx, l)
	if i := slices.IndexFunc(found, func(s volumes.Manageable) bool { return uuids.Valid(s.Name) }); i >= 0 {
		return structs.Errorf(structs.KindInvalid, "the unmanaged snapshot %s would be lost: manage and delete it first",
			found[i].Name)
	}
	if structs.IsKind(err, structs.KindNotFound) { // an earlier attempt may have moved the data
		return nil
	}
	return err
}

func (a *Agent) manager(store string) (Manager, error) {
	if m, ok := a.stores[store].Store.(Manager); ok {
		return m, nil
	}
	return nil, structs.Errorf(structs.KindNotSupported, "the host has no store %q that can manage volumes", store)
}

// Manageable answers a request for the data that a store could manage.
func (a *Agent) Manageable(ctx context.Context, r *volumes.ManageableRequest) ([]volumes.Manageable, error) {
	m, err := a.manager(r.Store)
	switch {
	case err != nil:
		return nil, err
	case r.Volume != nil:
		found, err := m.Snapshots(ctx, r.Volume)
		return slices.DeleteFunc(found, isInternal), err
	}
	return m.Unmanaged(ctx, r.Name)
}

// isInternal reports whether a store has taken a snapshot for its own work.
func isInternal(s volumes.Manageable) bool { return strings.HasPrefix(s.Name, "temporary-") }

// manage makes an attempt at a job that manages or unmanages.
func (a *Agent) manage(ctx context.Context, as *volumes.Assignment) error {
	m, err := a.manager(as.Store)
	if err != nil {
		return err
	}
	j, l := as.Job, &as.Layout
	r, renames := m.(Renamer)
	switch {
	case j.Kind == volumes.JobManage:
		return m.Manage(ctx, l, j.Reference)
	case j.Kind == volumes.JobUnmanage:
		if err := m.Unmanage(ctx, l); !as.NoData || !structs.IsKind(err, structs.KindNotFound) {
			return err
		}
		return nil
	case j.Reference == string(j.SnapshotID):
		return nil
	case renames:
		return r.RenameSnapshot(ctx, l, j.Reference, j.SnapshotID)
	}
	return structs.Errorf(structs.KindNotSupported, "the store %q cannot rename snapshots", as.Store)
}

// WholeGiB returns the GiB that hold a number of bytes.
func WholeGiB(bytes int64) int64 { return bytes>>30 + min(bytes&(1<<30-1), 1) }
