package rootkey

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/kilonova-cloud/kilonova/internal/secretfile"
)

// Ring has the root key and the data keys of a server. Without keys it leaves data as it is, so that a
// server can go back to a version without encryption. Its methods may be called concurrently.
type Ring struct {
	rootFile, dataFile string

	mu         sync.Mutex // held while the files change
	inRootFile []Key
	keys       atomic.Pointer[keys]
}

type keys struct {
	root Key
	data []byte // one after the other; the last one encrypts
}

// Load reads the root key and the data keys. If dataFile is missing, it creates keys when isNew is
// set, and otherwise returns a Ring that does not encrypt until Adopt is called.
func Load(rootFile, dataFile string, isNew bool) (*Ring, error) {
	r := &Ring{rootFile: rootFile, dataFile: dataFile}
	text, err := os.ReadFile(rootFile)
	if err == nil && json.Unmarshal(text, &r.inRootFile) != nil {
		err = errors.New("the file is damaged") // the error of JSON could quote the key
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, r.lost(err)
	}
	sealed, err := os.ReadFile(dataFile)
	switch {
	case err == nil:
		return r, r.unlock(sealed)
	case !errors.Is(err, fs.ErrNotExist):
		return nil, err
	case !isNew:
		return r, nil
	case len(r.inRootFile) > 0:
		return r, r.switchTo(r.inRootFile[0])
	}
	return r, r.switchTo(Key{Secret: random(Size)})
}

// unlock decrypts the data keys, and completes an interrupted switchTo.
func (r *Ring) unlock(sealed []byte) error {
	for _, root := range r.inRootFile {
		if data, err := Decrypt(root.Secret, sealed, nil); err == nil {
			if r.keys.Store(&keys{root, data}); len(r.inRootFile) > 1 {
				return r.switchTo(r.inRootFile[0])
			}
			return nil
		}
	}
	return r.lost(fmt.Errorf("it is missing, or does not decrypt %s", r.dataFile))
}

func (r *Ring) lost(cause error) error {
	return fmt.Errorf("root key %s: %w. Copy it from another server, or take it from a backup with `kilonova "+
		"operator snapshot keys`. If that does not help and the other servers have a leader, move it and %s away",
		r.rootFile, cause, filepath.Dir(r.dataFile))
}

// Root returns the root key, or the zero Key.
func (r *Ring) Root() Key {
	if k := r.keys.Load(); k != nil {
		return k.root
	}
	return Key{}
}

// Adopt switches to a root key if it supersedes the present one. The zero Ring ignores all keys.
func (r *Ring) Adopt(root Key) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.rootFile == "" || !root.supersedes(r.Root()) {
		return nil
	}
	return r.switchTo(root)
}

// switchTo encrypts the data keys with a root key, and adds a data key that no earlier root key has
// encrypted. The root file keeps the old keys meanwhile, so a crash or an error loses nothing.
func (r *Ring) switchTo(root Key) error {
	if len(root.Secret) != Size {
		return r.lost(fmt.Errorf("the key has %d bytes (want %d)", len(root.Secret), Size))
	}
	next := &keys{root, random(Size)}
	if old := r.keys.Load(); old != nil {
		next.data = slices.Concat(old.data, next.data)
	}
	if err := r.writeRoots(slices.Concat([]Key{root}, r.inRootFile)); err != nil {
		return err
	}
	if err := secretfile.Write(r.dataFile, Encrypt(nil, root.Secret, next.data, nil)); err != nil {
		return err
	}
	r.keys.Store(next)
	return r.writeRoots([]Key{root})
}

func (r *Ring) writeRoots(roots []Key) error {
	roots = slices.CompactFunc(roots, func(a, b Key) bool { return slices.Equal(a.Secret, b.Secret) })
	text, _ := json.Marshal(roots)
	if err := secretfile.Write(r.rootFile, text); err != nil {
		return fmt.Errorf("cannot write the root key: %w", err)
	}
	r.inRootFile = roots
	return nil
}

// Sealed data begins with marker and the number of its data key. MessagePack does not use this byte,
// and no log entry or snapshot begins with it.
const (
	marker      = 0xc1
	headerBytes = 5
)

// Seal encrypts a log entry. Open needs the same label.
func (r *Ring) Seal(plain, label []byte) []byte {
	k := r.keys.Load()
	if k == nil || len(plain) == 0 {
		return plain
	}
	last := len(k.data) - Size
	return Encrypt(binary.BigEndian.AppendUint32([]byte{marker}, uint32(last/Size)), k.data[last:], plain, label)
}

// Open decrypts the result of Seal.
func (r *Ring) Open(sealed, label []byte) ([]byte, error) {
	if len(sealed) < headerBytes || sealed[0] != marker {
		return sealed, nil
	}
	k, n := r.keys.Load(), binary.BigEndian.Uint32(sealed[1:])
	if k == nil || n >= uint32(len(k.data)/Size) {
		return nil, fmt.Errorf("%s lacks data key %d", r.dataFile, n)
	}
	return Decrypt(k.data[n*Size:][:Size], sealed[headerBytes:], label)
}
