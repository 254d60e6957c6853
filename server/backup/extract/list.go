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
	ID           string    `json:"id"`
	InstanceID   string    `json:"instance_id"`
	InstanceName string    `json:"instance_name"`
	ProjectID    string    `json:"project_id"`
	CreatedAt    time.Time `json:"created_at,omitzero"`
	DiskBytes    int64     `json:"disk_bytes"`
	DataBytes    int64     `json:"data_bytes"` // without the chunks that have only zeros
	// Error says why the manifest cannot be read. Then only the ids are set.
	Error string `json:"error,omitempty"`
}

// entries returns the ids of all backups, without reading their manifests.
func entries(ctx context.Context, t *target.Target) ([]Entry, error) {
	instances, err := t.Instances(ctx)
	if err != nil {
		return nil, err
	}
	all := []Entry{}
	for _, instance := range instances {
		ids, err := t.Folder(instance).Backups(ctx)
		if err != nil {
			return nil, err
		}
		for _, id := range ids {
			all = append(all, Entry{ID: id, InstanceID: instance})
		}
	}
	return all, nil
}

// List returns the backups in a target, sorted by instance and then by time.
func List(ctx context.Context, t *target.Target) ([]Entry, error) {
	found, err := entries(ctx, t)
	if err != nil {
		return nil, err
	}
	all := found[:0]
	for _, e := range found {
		m, err := t.Folder(e.InstanceID).Manifest(ctx, e.ID)
		switch {
		case structs.IsKind(err, structs.KindNotFound): // deleted meanwhile
			continue
		case errors.Is(err, target.ErrDamaged) || structs.IsKind(err, structs.KindNotSupported):
			e.Error = err.Error()
		case err != nil:
			return nil, err
		default:
			e.InstanceName, e.ProjectID = m.Instance.Name, m.Instance.ProjectID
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
			"(-list shows the ids)", t.Name(), id)
	case 1:
		return t.Folder(found[0].InstanceID).Manifest(ctx, found[0].ID)
	}
	return nil, structs.Errorf(structs.KindInvalid, "the ids of %d backups begin with %q, such as %s and %s (want "+
		"more of the id)", len(found), id, found[0].ID, found[1].ID)
}
