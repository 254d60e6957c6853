package target

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// parallelRequests is the number of files that Verify reads, and Prune removes, at the same time.
const parallelRequests = 4

// finding is what Verify has learned about a chunk.
type finding struct {
	length int64
	damage string // "" if the chunk is intact
}

// Verify reads the manifests with these ids and each of their chunks once, and returns the reason
// for each backup that cannot be restored. Unless the target is read-only it removes corrupt
// chunks, so that the next backup sends them again. A failure to read is an error, not damage.
func (f *Folder) Verify(ctx context.Context, ids []string) (damaged map[string]string, err error) {
	k, err := f.keys(ctx, f.target.loadKey)
	if err != nil {
		return nil, err
	}
	damaged = map[string]string{}
	findings := map[Sum]finding{}
	for _, id := range ids {
		if err := checkID("backup", id); err != nil {
			return nil, err
		}
		if k == nil {
			damaged[id] = f.manifestPath(id) + " is missing"
			continue
		}
		m, err := f.manifest(ctx, k, id)
		if d, ok := errors.AsType[*damage](err); ok {
			damaged[id] = d.reason
			continue
		} else if err != nil {
			return nil, err
		}
		if err := f.readNewChunks(ctx, k, m, findings); err != nil {
			return nil, err
		}
		if reason := firstDamage(m, findings); reason != "" {
			damaged[id] = reason
		}
	}
	return damaged, nil
}

// VerifySuccessor reads the chunks of a backup that at least one of the backups in replaced lacks. It returns why the
// backup cannot be restored, or "". Damage to one of its other chunks would concern all of replaced too, so their
// deletion then loses nothing that could be restored. Like Verify, it removes corrupt chunks.
func (f *Folder) VerifySuccessor(ctx context.Context, id string, replaced []string) (reason string, err error) {
	m, err := f.Manifest(ctx, id)
	if errors.Is(err, ErrDamaged) {
		return err.Error(), nil
	}
	if err != nil {
		return "", err
	}
	for _, name := range replaced {
		old, err := f.Manifest(ctx, name)
		if errors.Is(err, ErrDamaged) || structs.IsKind(err, structs.KindNotFound) { // it cannot be restored
			continue
		}
		if err != nil {
			return "", err
		}
		reason, err := f.verifyDifference(ctx, m, old)
		if reason != "" || err != nil {
			return reason, err
		}
	}
	return "", nil
}

// verifyDifference reads the chunks of m that old lacks, and removes them from m so that none is read twice.
func (f *Folder) verifyDifference(ctx context.Context, m, old *Manifest) (reason string, err error) {
	k, err := f.keys(ctx, f.target.masterKey)
	if err != nil {
		return "", err
	}
	inOld := map[Sum]bool{}
	for _, d := range old.Disks {
		for _, c := range d.Chunks {
			inOld[c.Sum] = true
		}
	}
	shared := func(c Chunk) bool { return inOld[c.Sum] }
	difference := &Manifest{Disks: slices.Clone(m.Disks)}
	for i, d := range m.Disks {
		difference.Disks[i].Chunks = slices.DeleteFunc(slices.Clone(d.Chunks), shared)
		m.Disks[i].Chunks = slices.DeleteFunc(d.Chunks, func(c Chunk) bool { return !inOld[c.Sum] })
	}
	findings := map[Sum]finding{}
	if err := f.readNewChunks(ctx, k, difference, findings); err != nil {
		return "", err
	}
	return firstDamage(difference, findings), nil
}

// readNewChunks adds a finding for each chunk of m that has none.
func (f *Folder) readNewChunks(ctx context.Context, k *folderKeys, m *Manifest, findings map[Sum]finding) error {
	var sums []Sum
	for _, d := range m.Disks {
		for _, c := range d.Chunks {
			if _, ok := findings[c.Sum]; !ok {
				findings[c.Sum] = finding{}
				sums = append(sums, c.Sum)
			}
		}
	}
	var mu sync.Mutex // guards findings
	return inParallel(ctx, sums, func(ctx context.Context, sum Sum) error {
		found, err := f.verifyChunk(ctx, k, sum)
		mu.Lock()
		defer mu.Unlock()
		findings[sum] = found
		return err
	})
}

func (f *Folder) verifyChunk(ctx context.Context, k *folderKeys, sum Sum) (finding, error) {
	data, err := f.get(ctx, k, sum)
	if errors.Is(err, ErrDamaged) { // a fault on the way must not cost an intact chunk
		data, err = f.get(ctx, k, sum)
	}
	d, ok := errors.AsType[*damage](err)
	if !ok {
		return finding{length: int64(len(data))}, err
	}
	if d.missing || f.target.readOnly || f.foreign {
		return finding{damage: d.reason}, nil
	}
	err = f.target.store.remove(ctx, k.chunkPath(sum))
	return finding{damage: d.reason}, f.target.failure(ctx, "remove a corrupt chunk", err)
}

// firstDamage describes the first chunk that keeps m from being restored, or returns "".
func firstDamage(m *Manifest, findings map[Sum]finding) string {
	for _, d := range m.Disks {
		for _, c := range d.Chunks {
			found := findings[c.Sum]
			if want := d.ChunkLength(c.Index); found.damage == "" && found.length != want {
				found.damage = fmt.Sprintf("it has %d bytes instead of %d", found.length, want)
			}
			if found.damage != "" {
				return fmt.Sprintf("chunk %d of the disk %q: %s", c.Index, d.Name, found.damage)
			}
		}
	}
	return ""
}

// inParallel calls do for each item, until a call fails.
func inParallel[T any](ctx context.Context, items []T, do func(context.Context, T) error) error {
	group, running := errgroup.WithContext(ctx)
	group.SetLimit(parallelRequests)
	for _, item := range items {
		if running.Err() != nil {
			break
		}
		group.Go(func() error { return do(running, item) })
	}
	if err := group.Wait(); err != nil {
		return err
	}
	return ctx.Err()
}
