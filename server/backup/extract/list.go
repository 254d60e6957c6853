package extract

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/backup/target"
)

// Entry is a backup in a target.
type Entry struct {
	ID string `json:"id"`
	// Volume says that the backup is of a volume, whose id and name the next fields then have.
	Volume       bool      `json:"volume,omitempty"`
	InstanceID   string    `json:"instance_id"`
	InstanceName string    `json:"instance_name"`
	ProjectID    string    `json:"project_id"`
	CreatedAt    time.Time `json:"created_at,omitzero"`
	DiskBytes    int64     `json:"disk_bytes"`
	DataBytes    int64     `json:"data_bytes"` // without the chunks that have only zeros
	// Error says why the manifest cannot be read. Then only the ids are set.
	Error string `json:"error,omitempty"`
}

// entries returns the ids of the backups of instances and volumes, without reading their manifests.
func entries(ctx context.Context, t *target.Target) ([]Entry, error) {
	all := []Entry{}
	for _, kind := range []target.Kind{target.Instances, target.Volumes} {
		sources, err := t.Sources(ctx, kind)
		if err != nil {
			return nil, err
		}
		for _, source := range sources {
			ids, err := t.FolderOf(kind, source).Backups(ctx)
			if err != nil {
				return nil, err
			}
			for _, id := range ids {
				all = append(all, Entry{ID: id, Volume: kind == target.Volumes, InstanceID: source})
			}
		}
	}
	return all, nil
}

func (e *Entry) manifest(ctx context.Context, t *target.Target) (*target.Manifest, error) {
	if e.Volume {
		return t.FolderOf(target.Volumes, e.InstanceID).Manifest(ctx, e.ID)
	}
	return t.Folder(e.InstanceID).Manifest(ctx, e.ID)
}

// List returns the backups in a target, sorted by instance and then by time.
func List(ctx context.Context, t *target.Target) ([]Entry, error) {
	found, err := entries(ctx, t)
	if err != nil {
		return nil, err
	}
	all := found[:0]
	for _, e := range found {
		m, err := e.manifest(ctx, t)
		switch {
		case structs.IsKind(err, structs.KindNotFound): // deleted meanwhile
			continue
		case errors.Is(err, target.ErrDamaged) || structs.IsKind(err, structs.KindNotSupported):
			e.Error = err.Error()
		case err != nil:
			return nil, err
		default:
			e.InstanceName, e.ProjectID = m.Owner()
			e.CreatedAt = m.CreatedAt
			e.DiskBytes, e.DataBytes = m.Size()
		}
		all = append(all, e)
	}
	slices.SortStableFunc(all, func(a, b Entry) int {
		return cmp.Or(cmp.Compare(a.InstanceName, b.InstanceName), cmp.Compare(a.InstanceID, b.InstanceID),
			a.CreatedAt.Compare(b.CreatedAt))
	})
	return all, nil
}

// Find returns the manifest of the backup with this id, or of the only one whose id begins with it.
func Find(ctx context.Context, t *target.Target, id string) (*target.Manifest, error) {
	found, err := entries(ctx, t)
	if err != nil {
		return nil, err
	}
	exact := slices.ContainsFunc(found, func(e Entry) bool { return e.ID == id })
	found = slices.DeleteFunc(found, func(e Entry) bool {
		return id == "" || !strings.HasPrefix(e.ID, id) || (exact && e.ID != id)
	})
	switch len(found) {
	case 0:
		return nil, structs.Errorf(structs.KindNotFound, "the backup target %q has no backup whose id begins with %q "+
			"(want one of an instance or volume; -list shows the ids)", t.Name(), id)
	case 1:
		return found[0].manifest(ctx, t)
	}
	return nil, structs.Errorf(structs.KindInvalid, "the ids of %d backups begin with %q, such as %s and %s (want "+
		"more of the id)", len(found), id, found[0].ID, found[1].ID)
}
