package target

import (
	"context"
	"maps"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Prune removes the manifests with these ids, then the chunks that no manifest in the folder names,
// and temporary files. It returns the bytes that the remaining chunks occupy. If a remaining
// manifest cannot be read, it removes no chunk and fails. It is idempotent. No backup to the
// folder may run meanwhile.
func (f *Folder) Prune(ctx context.Context, remove []string) (stored int64, err error) {
	t := f.target
	if err := t.checkWritable(); err != nil {
		return 0, err
	}
	for _, id := range remove {
		if err := checkID("backup", id); err != nil {
			return 0, err
		}
	}
	k, err := f.keys(ctx, t.loadKey)
	if k == nil {
		return 0, err
	}
	for _, id := range remove {
		if err := t.store.remove(ctx, f.manifestPath(id)); err != nil {
			return 0, t.failure(ctx, "remove "+f.manifestPath(id), err)
		}
	}
	// A loss of power must not bring a manifest back without its chunks.
	if err := t.store.sync(ctx, f.manifestsPath()); err != nil {
		return 0, t.failure(ctx, "sync "+f.manifestsPath(), err)
	}
	unused, _, err := f.chunkFiles(ctx)
	if err != nil {
		return 0, err
	}
	ids, err := f.Backups(ctx)
	if err != nil {
		return 0, err
	}
	for _, id := range ids {
		m, err := f.manifest(ctx, k, id)
		if ctx.Err() != nil {
			return 0, ctx.Err()
		} else if err != nil {
			return 0, structs.Errorf(structs.KindOf(err), "no chunk was removed, because the backup %s cannot be "+
				"read: %w", id, err)
		}
		for _, d := range m.Disks {
			for _, c := range d.Chunks {
				name := k.chunkPath(c.Sum)
				stored += unused[name]
				delete(unused, name)
			}
		}
	}
	if err := inParallel(ctx, slices.Collect(maps.Keys(unused)), t.store.remove); err != nil {
		return 0, t.failure(ctx, "remove a chunk", err)
	}
	return stored, t.failure(ctx, "remove temporary files", t.store.tidy(ctx, f.path()))
}
