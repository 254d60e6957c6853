// Package target stores backups in a directory or an S3 bucket.
//
// website/docs/backup-format.md describes the files. Every later release must open them, which the
// recorded target in testdata checks.
//
// Errors have a kind of package structs: KindUnavailable if the target cannot be reached,
// KindNoCapacity if it is full, KindInvalid for a wrong passphrase or argument, KindNotSupported for
// a newer format, and KindConflict for damage, another writer and a write to a read-only target.
// After a context has ended, the error is the context's.
package target

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/kilonova-cloud/kilonova/internal/lazyregexp"
	"github.com/kilonova-cloud/kilonova/internal/secretfile"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Names at the top of a target.
const (
	keyName     = "key.json"
	keyCopyName = "key.json.copy"
	writerName  = "writer.json"
)

// maxSmallFile bounds the files of the key and the writer, in bytes.
const maxSmallFile = 64 << 10

// TopNames are the files and folders at the top of a target.
var TopNames = []string{keyName, keyCopyName, writerName, string(Instances), string(Volumes), string(Clouds)}

// ErrDamaged is the cause of the error for a missing or corrupt chunk, and for a corrupt manifest.
var ErrDamaged = errors.New("damaged")

// Options configure a Target. Exactly one of Dir and S3 is set.
type Options struct {
	Name       string
	Dir        string // must exist
	S3         *S3Options
	Passphrase []byte
	ReadOnly   bool
	// WeakKey makes a new key file quick to open, and its passphrase quick to guess. It is for tests.
	WeakKey bool
}

// Target is a directory or a bucket with backups. It is safe for concurrent use.
type Target struct {
	name       string
	readOnly   bool
	passphrase []byte
	cost       cost // of a new key file
	store      store

	unlocking sync.Mutex // lets only one caller run Argon2id
	unlocked  atomic.Pointer[unlocked]
	lengths   lengths
}

// New returns a target. It does no I/O: the target connects and derives its keys at the first use,
// and tries again after a failure.
func New(o Options) (*Target, error) {
	t := &Target{name: o.Name, readOnly: o.ReadOnly, passphrase: bytes.Clone(o.Passphrase), cost: defaultCost}
	if o.WeakKey {
		t.cost = lowCost
	}
	t.lengths.folders = map[string]*folderLengths{}
	switch {
	case len(o.Passphrase) == 0:
		return nil, t.errorf(structs.KindInvalid, "has no passphrase")
	case (o.Dir == "") == (o.S3 == nil):
		return nil, t.errorf(structs.KindInvalid, "needs either a directory or an S3 bucket")
	case o.S3 == nil:
		t.store = &timedDirectory{directory: directory(o.Dir), timeout: callTimeout}
		return t, nil
	}
	b, err := newBucket(*o.S3)
	if err != nil {
		return nil, t.errorf(structs.KindInvalid, "has invalid settings: %v", err)
	}
	t.store = b
	return t, nil
}

// Name returns the name that the configuration gives the target.
func (t *Target) Name() string { return t.name }

// ReadOnly reports whether the target refuses all changes.
func (t *Target) ReadOnly() bool { return t.readOnly }

// Close closes idle connections. The target stays usable.
func (t *Target) Close() { t.store.close() }

// Instances returns the sorted ids of the instances that have a folder.
func (t *Target) Instances(ctx context.Context) ([]string, error) { return t.Sources(ctx, Instances) }

// Sources returns the sorted ids of the folders of a kind.
func (t *Target) Sources(ctx context.Context, kind Kind) ([]string, error) {
	return t.ids(ctx, string(kind))
}

// ids returns the sorted names in a folder that are ids.
func (t *Target) ids(ctx context.Context, folder string) ([]string, error) {
	names, err := t.store.children(ctx, folder)
	if err != nil {
		return nil, t.failure(ctx, "list "+folder, err)
	}
	// After the listing, so that a target that has just been unmounted does not look empty.
	if master, err := t.loadKey(ctx); master == nil {
		return nil, err
	}
	names = slices.DeleteFunc(names, func(name string) bool { return !idForm.MatchString(name) })
	slices.Sort(names)
	return slices.Compact(names), nil
}

var idForm = lazyregexp.New(`^[A-Za-z0-9][A-Za-z0-9_-]{0,63}$`)

func checkID(what, id string) error {
	if !idForm.MatchString(id) {
		return structs.Errorf(structs.KindInvalid, "invalid %s id %.80q (want up to 64 letters, digits, dashes and "+
			"underscores)", what, id)
	}
	return nil
}

func (t *Target) checkWritable() error {
	if t.readOnly {
		return t.errorf(structs.KindConflict, "is read-only")
	}
	return nil
}

// errorf returns an error whose subject is the target.
func (t *Target) errorf(kind structs.Kind, format string, args ...any) error {
	return structs.Errorf(kind, "the backup target %q "+format, append([]any{t.name}, args...)...)
}

// failure converts an error of the store. It returns nil for nil.
func (t *Target) failure(ctx context.Context, what string, err error) error {
	switch {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		return ctx.Err()
	case errors.Is(err, errFull) || secretfile.DiskFull(err):
		return t.errorf(structs.KindNoCapacity, "is full: delete backups or give it more space")
	}
	if e, ok := errors.AsType[*fs.PathError](err); ok {
		err = e.Err // users of projects see the message
	}
	return t.errorf(structs.KindUnavailable, "cannot %s: %v", what, err)
}
