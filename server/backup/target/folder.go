package target

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"io/fs"
	"strings"

	"github.com/kilonova-cloud/kilonova/internal/lazyregexp"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Kind says what the backups in a folder are of. It is the name of the folder above.
type Kind string

// Kinds of folders.
const (
	Instances Kind = "instances"
	Volumes   Kind = "volumes"
	Clouds    Kind = "clouds"
)

// Folder has the backups of one instance, volume or cluster. It is safe for concurrent use, but Prune
// must not run while a backup to the folder does.
type Folder struct {
	target *Target
	kind   Kind
	id     string
	// foreign keeps verifications from removing corrupt chunks.
	foreign bool
}

// Folder returns the folder of an instance.
func (t *Target) Folder(instanceID string) *Folder { return t.FolderOf(Instances, instanceID) }

// FolderOf returns a folder, which need not exist. If the id is invalid, all its methods fail.
func (t *Target) FolderOf(kind Kind, id string) *Folder {
	return &Folder{target: t, kind: kind, id: id}
}

// Foreign returns the folder for a cloud that is not the target's writer. Its verifications remove nothing.
func (f *Folder) Foreign() *Folder {
	return &Folder{target: f.target, kind: f.kind, id: f.id, foreign: true}
}

func (f *Folder) path() string { return string(f.kind) + "/" + f.id }

func (f *Folder) checkID() error { return checkID(strings.TrimSuffix(string(f.kind), "s"), f.id) }

func (f *Folder) manifestsPath() string { return f.path() + "/manifests" }

func (f *Folder) manifestPath(id string) string { return f.manifestsPath() + "/" + id }

// folderKeys name and seal the files of a folder.
type folderKeys struct {
	path         string
	names, files []byte
}

// keys derives the folder's keys from the result of masterKey or loadKey. They are nil if the
// target has never been used.
func (f *Folder) keys(ctx context.Context, masterKey func(context.Context) ([]byte, error)) (*folderKeys, error) {
	if err := f.checkID(); err != nil {
		return nil, err
	}
	master, err := masterKey(ctx)
	if master == nil {
		return nil, err
	}
	key := derive(master, []byte(f.path()))
	return &folderKeys{path: f.path(), names: derive(key, []byte("names")), files: derive(key, []byte("files"))}, nil
}

// writeKeys is keys for a method that adds files.
func (f *Folder) writeKeys(ctx context.Context, masterKey func(context.Context) ([]byte, error)) (*folderKeys, error) {
	if err := f.target.checkWritable(); err != nil {
		return nil, err
	}
	k, err := f.keys(ctx, masterKey)
	if k == nil && err == nil {
		return nil, f.target.errorf(structs.KindUnavailable, "has no file %s on this server (want the same directory "+
			"or bucket on all servers)", keyName)
	}
	return k, err
}

func (k *folderKeys) chunkPath(sum Sum) string {
	name := hex.EncodeToString(derive(k.names, sum[:]))
	return k.path + "/chunks/" + name[:2] + "/" + name
}

var chunkForm = lazyregexp.New(`^/chunks/[0-9a-f]{2}/[0-9a-f]{64}$`)

// chunkFiles returns the sizes of the folder's chunks by path, and their total.
func (f *Folder) chunkFiles(ctx context.Context) (sizes map[string]int64, total int64, err error) {
	sizes, err = f.target.store.sizes(ctx, f.path()+"/chunks")
	if err != nil {
		return nil, 0, f.target.failure(ctx, "list the chunks in "+f.path(), err)
	}
	for name, size := range sizes {
		if chunkForm.MatchString(strings.TrimPrefix(name, f.path())) {
			total += size
		} else {
			delete(sizes, name)
		}
	}
	return sizes, total, nil
}

// damage is the cause of an error that is ErrDamaged.
type damage struct {
	reason  string
	missing bool
}

func (d *damage) Error() string { return d.reason }

func (d *damage) Is(err error) bool { return err == ErrDamaged }

func (t *Target) missing(name string) error {
	return t.errorf(structs.KindConflict, "is damaged: %w", &damage{reason: name + " is missing", missing: true})
}

func (t *Target) corrupt(name string, cause error) error {
	return t.errorf(structs.KindConflict, "is damaged: %w", &damage{reason: name + " is corrupt: " + cause.Error()})
}

// read returns the plain data of a sealed file.
func (f *Folder) read(ctx context.Context, k *folderKeys, o *opener, name string) ([]byte, error) {
	t := f.target
	buffer := buffers.Get().(*[]byte)
	sealed, err := t.store.read(ctx, name, *buffer, maxSealed(o.limit))
	if err == nil { // otherwise the store may still use the buffer
		defer buffers.Put(buffer)
	}
	switch {
	case errors.Is(err, fs.ErrNotExist):
		if _, err := t.loadKey(ctx); err != nil { // an unmounted target is not damaged
			return nil, err
		}
		return nil, t.missing(name)
	case errors.Is(err, errTooLarge):
		return nil, t.corrupt(name, err)
	case err != nil:
		return nil, t.failure(ctx, "read "+name, err)
	}
	plain, err := o.open(k.files, name, sealed)
	if _, ok := errors.AsType[newerError](err); ok {
		return nil, t.errorf(structs.KindNotSupported, "cannot be read: %s %v", name, err)
	} else if err != nil {
		return nil, t.corrupt(name, err)
	}
	return plain, nil
}

// write seals and stores a file, and returns its size.
func (f *Folder) write(ctx context.Context, k *folderKeys, name string, plain []byte) (int64, error) {
	buffer := buffers.Get().(*[]byte)
	sealed, err := seal(*buffer, k.files, name, plain)
	if err != nil {
		return 0, err
	}
	if err := f.target.store.write(ctx, name, sealed); err != nil {
		return 0, f.target.failure(ctx, "write "+name, err) // the store may still use the buffer
	}
	buffers.Put(buffer)
	return int64(len(sealed)), nil
}

// Put durably stores a chunk of 1 to ChunkSize bytes, even if the folder has it. It does not keep data.
func (f *Folder) Put(ctx context.Context, data []byte) (Sum, error) {
	if len(data) == 0 || len(data) > ChunkSize {
		return Sum{}, structs.Errorf(structs.KindInvalid, "invalid chunk of %d bytes (want 1 to %d)", len(data),
			ChunkSize)
	}
	k, err := f.writeKeys(ctx, f.target.masterKey)
	if err != nil {
		return Sum{}, err
	}
	sum := Sum(sha256.Sum256(data))
	size, err := f.write(ctx, k, k.chunkPath(sum), data)
	if err == nil {
		f.target.lengths.put(f.path(), sum, size)
	}
	return sum, err
}

// Get returns the data of a chunk, which the caller owns. The error is ErrDamaged if the chunk is
// missing or does not have the sum.
func (f *Folder) Get(ctx context.Context, sum Sum) ([]byte, error) {
	k, err := f.keys(ctx, f.target.masterKey)
	if err != nil {
		return nil, err
	} else if k == nil {
		return nil, f.target.missing("a chunk")
	}
	return f.get(ctx, k, sum)
}

func (f *Folder) get(ctx context.Context, k *folderKeys, sum Sum) ([]byte, error) {
	name := k.chunkPath(sum)
	data, err := f.read(ctx, k, chunkOpener, name)
	if err == nil && sha256.Sum256(data) != sum {
		return nil, f.target.corrupt(name, errors.New("its SHA-256 is wrong"))
	}
	return data, err
}

// Commit completes a backup by writing its manifest, over one with the same id. It returns the
// bytes that all chunks of the folder occupy. Errors: KindInvalid for an invalid manifest, and
// ErrDamaged if a chunk is missing or cut short. It sets Stored in the chunks of m.
func (f *Folder) Commit(ctx context.Context, m *Manifest) (stored int64, err error) {
	t := f.target
	k, err := f.writeKeys(ctx, t.loadKey)
	if err != nil {
		return 0, err
	}
	if err := m.check(f); err != nil {
		return 0, structs.Errorf(structs.KindInvalid, "invalid manifest: %v", err)
	}
	sizes, stored, err := f.chunkFiles(ctx)
	if err != nil {
		return 0, err
	}
	if err := f.checkChunks(ctx, k, m, sizes); err != nil {
		return 0, err
	}
	t.lengths.drop(f.path())
	text, err := json.Marshal(m)
	if err != nil {
		return 0, structs.Errorf(structs.KindInvalid, "invalid manifest: %v", err)
	}
	if len(text) > maxManifestSize {
		return 0, structs.Errorf(structs.KindInvalid, "invalid manifest of %d bytes (want at most %d)", len(text),
			maxManifestSize)
	}
	// A server that crashed in Put may have left a chunk whose name is not durable.
	if err := t.store.sync(ctx, f.path()); err != nil {
		return 0, t.failure(ctx, "sync "+f.path(), err)
	}
	if _, err := f.write(ctx, k, f.manifestPath(m.ID), text); err != nil {
		return 0, err
	}
	return stored, nil
}

// Backups returns the sorted ids of the folder's manifests.
func (f *Folder) Backups(ctx context.Context) ([]string, error) {
	if err := f.checkID(); err != nil {
		return nil, err
	}
	return f.target.ids(ctx, f.manifestsPath())
}

// Manifest reads the manifest of a backup. Errors: KindNotFound, and ErrDamaged if it is corrupt.
func (f *Folder) Manifest(ctx context.Context, id string) (*Manifest, error) {
	if err := checkID("backup", id); err != nil {
		return nil, err
	}
	k, err := f.keys(ctx, f.target.loadKey)
	if err != nil {
		return nil, err
	}
	if k != nil {
		m, err := f.manifest(ctx, k, id)
		if d, ok := errors.AsType[*damage](err); !ok || !d.missing {
			return m, err
		}
	}
	return nil, f.target.errorf(structs.KindNotFound, "has no backup %s in %s", id, f.path())
}

func (f *Folder) manifest(ctx context.Context, k *folderKeys, id string) (*Manifest, error) {
	text, err := f.read(ctx, k, manifestOpener, f.manifestPath(id))
	if err != nil {
		return nil, err
	}
	m, err := decodeManifest(text, f, id)
	if err != nil {
		return nil, f.target.corrupt(f.manifestPath(id), err)
	}
	return m, nil
}
