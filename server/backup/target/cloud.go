package target

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Cloud describes a backup of a cluster. Its disks are StateDisk, KeysDisk, and packs of files.
type Cloud struct {
	ClusterID string `json:"cluster_id"`
	Region    string `json:"region"`
	Version   string `json:"version"` // of the server that wrote it
	// Lost has the files that the state names, and that no server had.
	Lost []string `json:"lost,omitempty"`
}

// The names of disks in a backup of the cloud. That of a pack is a prefix and the name of its first file.
const (
	StateDisk   = "state"
	KeysDisk    = "keys"
	ImagePacks  = "images/"  // files are named by their SHA-512
	ObjectPacks = "objects/" // files are named by the ids that the state gives them
)

// File is a part of a disk.
type File struct {
	Name string `json:"name"`
	Size int64  `json:"size"`
}

// Disk returns the disk with a name, or nil.
func (m *Manifest) Disk(name string) *Disk {
	if i := slices.IndexFunc(m.Disks, func(d Disk) bool { return d.Name == name }); i >= 0 {
		return &m.Disks[i]
	}
	return nil
}

// writerFunc is an io.Writer.
type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }

// WriteDisk stores the bytes that write produces, and sets the size and the chunks of d. It calls pace before it
// sends a chunk that the folder lacks.
func (f *Folder) WriteDisk(ctx context.Context, d *Disk, pace func(bytes int) error,
	write func(io.Writer) error) error {
	d.Size, d.Chunks = 0, nil
	store := func(data []byte) (int, error) {
		sum := Sum(sha256.Sum256(data))
		d.Chunks = append(d.Chunks, Chunk{Index: d.Size / ChunkSize, Sum: sum})
		d.Size += int64(len(data))
		if has, err := f.Has(ctx, sum); has || err != nil {
			return len(data), err
		}
		if err := pace(len(data)); err != nil {
			return 0, err
		}
		_, err := f.Put(ctx, data)
		return len(data), err
	}
	chunks := bufio.NewWriterSize(writerFunc(store), ChunkSize)
	// In pieces, because a bufio.Writer passes a write that exceeds its buffer on as it is.
	err := write(writerFunc(func(p []byte) (int, error) {
		for piece := range slices.Chunk(p, ChunkSize) {
			if _, err := chunks.Write(piece); err != nil {
				return 0, err
			}
		}
		return len(p), nil
	}))
	if err != nil {
		return err
	}
	return chunks.Flush()
}

// HasDisk reports whether the folder has all chunks of a disk. It does not read them.
func (f *Folder) HasDisk(ctx context.Context, d *Disk) (bool, error) {
	for _, c := range d.Chunks {
		if has, err := f.Has(ctx, c.Sum); !has {
			return false, err
		}
	}
	return true, nil
}

// DiskReader reads a disk, and keeps the last chunk for the next read. It is not safe for concurrent use.
type DiskReader struct {
	ctx    context.Context
	folder *Folder
	disk   *Disk
	index  int64
	data   []byte // of the chunk with that index, or nil
}

// OpenDisk returns a reader of a disk. Its errors are those of Get.
func (f *Folder) OpenDisk(ctx context.Context, d *Disk) *DiskReader {
	return &DiskReader{ctx: ctx, folder: f, disk: d}
}

// ReadAt implements io.ReaderAt.
func (r *DiskReader) ReadAt(p []byte, offset int64) (n int, err error) {
	for n < len(p) {
		at := offset + int64(n)
		if at >= r.disk.Size {
			return n, io.EOF
		}
		if err := r.load(at / ChunkSize); err != nil {
			return n, err
		}
		n += copy(p[n:], r.data[at%ChunkSize:])
	}
	return n, nil
}

func (r *DiskReader) load(index int64) error {
	if r.data != nil && r.index == index {
		return nil
	}
	length := r.disk.ChunkLength(index)
	i, found := slices.BinarySearchFunc(r.disk.Chunks, index, func(c Chunk, index int64) int {
		return int(c.Index - index)
	})
	if !found {
		r.index, r.data = index, make([]byte, length)
		return nil
	}
	data, err := r.folder.Get(r.ctx, r.disk.Chunks[i].Sum)
	if err != nil {
		return err
	}
	if int64(len(data)) != length {
		return r.folder.target.corrupt("a chunk of "+r.disk.Name, io.ErrUnexpectedEOF)
	}
	r.index, r.data = index, data
	return nil
}

// Files iterates over the files of the disk, each with a reader of its data.
func (r *DiskReader) Files(yield func(File, io.Reader) bool) {
	var offset int64
	for _, file := range r.disk.Files {
		if !yield(file, io.NewSectionReader(r, offset, file.Size)) {
			return
		}
		offset += file.Size
	}
}

// ReadState returns the state in a backup of the cloud.
func (f *Folder) ReadState(ctx context.Context, m *Manifest) ([]byte, error) {
	d := m.Disk(StateDisk)
	if d == nil {
		return nil, f.target.missing("the state of backup " + m.ID)
	}
	var all bytes.Buffer
	all.Grow(int(d.Size) + bytes.MinRead)
	_, err := all.ReadFrom(io.NewSectionReader(f.OpenDisk(ctx, d), 0, d.Size))
	return all.Bytes(), err
}

// ReadKeys returns the servers' key files in a backup of the cloud, by name.
func (f *Folder) ReadKeys(ctx context.Context, m *Manifest) (keys map[string][]byte, err error) {
	keys = map[string][]byte{}
	d := m.Disk(KeysDisk)
	if d == nil {
		return keys, nil
	}
	for file, data := range f.OpenDisk(ctx, d).Files {
		keys[file.Name], err = io.ReadAll(data)
		if err != nil {
			return nil, err
		}
	}
	return keys, nil
}

// CloudBackup is a backup of the cloud in its folder.
type CloudBackup struct {
	Folder   *Folder
	Manifest *Manifest
}

// FindCloud returns the newest backup of the cloud in the targets that is not from after a time, which may be zero.
// It passes over those whose manifest is damaged, or for which read returns ErrDamaged, and says why in skipped.
// Targets with backups of different clusters are KindConflict, and no backup is KindNotFound.
func FindCloud(ctx context.Context, targets []*Target, at time.Time, read func(CloudBackup) error) (found CloudBackup,
	skipped []string, err error) {
	var all []CloudBackup
	for _, t := range targets {
		own, unreadable, err := t.cloudBackups(ctx, at)
		if err != nil {
			return found, nil, err
		}
		if len(own) > 0 && len(all) > 0 && own[0].Folder.id != all[0].Folder.id {
			return found, nil, structs.Errorf(structs.KindConflict, "the targets %s and %s have backups of different "+
				"clusters (want one of them as -target)", all[0].Folder.target.name, t.name)
		}
		all = append(all, own...)
		skipped = append(skipped, unreadable...)
	}
	slices.SortStableFunc(all, newerFirst)
	for _, b := range all {
		err := read(b)
		if !errors.Is(err, ErrDamaged) {
			return b, skipped, err
		}
		skipped = append(skipped, fmt.Sprintf("backup %s of %s: %v", b.Manifest.ID,
			b.Manifest.CreatedAt.UTC().Format(time.RFC3339), err))
	}
	switch {
	case len(skipped) > 0:
		return found, skipped, structs.Errorf(structs.KindConflict, "all backups of the cloud are damaged, such as %w",
			&damage{reason: skipped[0]})
	case at.IsZero():
		return found, nil, structs.Errorf(structs.KindNotFound, "no backup of the cloud was found: only a backup "+
			"policy with -all-projects makes one")
	}
	return found, nil, structs.Errorf(structs.KindNotFound, "no backup of the cloud is from %s or earlier",
		at.UTC().Format(time.RFC3339))
}

// newerFirst orders the backups of one cluster. A clock may have been wrong, so dates only break ties.
func newerFirst(a, b CloudBackup) int {
	return cmp.Or(cmp.Compare(b.Manifest.Sequence, a.Manifest.Sequence),
		b.Manifest.CreatedAt.Compare(a.Manifest.CreatedAt))
}

// cloudBackups returns the backups up to a time, newest first, and describes the damaged manifests. If the target has
// served several clusters, it returns those of the cluster with the latest date.
func (t *Target) cloudBackups(ctx context.Context, at time.Time) (latest []CloudBackup, damaged []string, _ error) {
	clusters, err := t.Sources(ctx, Clouds)
	if err != nil {
		return nil, nil, err
	}
	for _, cluster := range clusters {
		f := t.FolderOf(Clouds, cluster)
		ids, err := f.Backups(ctx)
		if err != nil {
			return nil, nil, err
		}
		var own []CloudBackup
		for _, id := range ids {
			m, err := f.Manifest(ctx, id)
			switch {
			case structs.IsKind(err, structs.KindNotFound): // it was pruned just now
			case errors.Is(err, ErrDamaged):
				damaged = append(damaged, fmt.Sprintf("backup %s of an unknown time: %v", id, err))
			case err != nil:
				return nil, nil, err
			case at.IsZero() || !m.CreatedAt.Truncate(time.Second).After(at):
				own = append(own, CloudBackup{f, m})
			}
		}
		slices.SortStableFunc(own, newerFirst)
		if len(latest) == 0 || (len(own) > 0 && own[0].Manifest.CreatedAt.After(latest[0].Manifest.CreatedAt)) {
			latest = own
		}
	}
	return latest, damaged, nil
}
