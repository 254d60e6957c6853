package target

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"golang.org/x/crypto/argon2"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

const keySize = 32

// keyFile has the version of a target, and its master key, sealed with the passphrase.
type keyFile struct {
	Version int    `json:"version"`
	KDF     string `json:"kdf"`
	cost
	Salt []byte `json:"salt"`
	Key  []byte `json:"key"`
	// Checksum tells a damaged file from a wrong passphrase.
	Checksum Sum `json:"checksum"`
}

// cost has the parameters of Argon2id.
type cost struct {
	Passes    uint32 `json:"passes"`
	MemoryKiB uint32 `json:"memory_kib"`
	Lanes     uint8  `json:"lanes"`
}

// defaultCost is the second recommendation of RFC 9106.
var defaultCost = cost{Passes: 3, MemoryKiB: 64 << 10, Lanes: 4}

// lowCost is the least that Argon2id allows.
var lowCost = cost{Passes: 1, MemoryKiB: 8, Lanes: 1}

func (k *keyFile) checksum() Sum {
	return sha256.Sum256(fmt.Appendf(nil, "%d %d %d %x %x", k.Passes, k.MemoryKiB, k.Lanes, k.Salt, k.Key))
}

func (k *keyFile) wrappingKey(passphrase []byte) []byte {
	return argon2.IDKey(passphrase, k.Salt, k.Passes, k.MemoryKiB, k.Lanes, keySize)
}

func encodeKeyFile(master, passphrase []byte, c cost) (text []byte, err error) {
	k := keyFile{Version: version, KDF: "argon2id", cost: c, Salt: random(saltSize)}
	if k.Key, err = seal(nil, k.wrappingKey(passphrase), keyName, master); err != nil {
		return nil, err
	}
	k.Checksum = k.checksum()
	text, err = json.MarshalIndent(k, "", "  ")
	return append(text, '\n'), err
}

// decodeKeyFile bounds the cost, so that a file cannot exhaust the memory of a server.
func decodeKeyFile(text []byte) (*keyFile, error) {
	var head struct {
		Version int `json:"version"`
	}
	if json.Unmarshal(text, &head) == nil && head.Version > version {
		return nil, newerError(head.Version)
	}
	k := &keyFile{}
	switch {
	case json.Unmarshal(text, k) != nil || k.Version < 1 || k.KDF != "argon2id":
		return nil, errors.New("it is not a key file")
	case k.Checksum != k.checksum():
		return nil, errors.New("its checksum is wrong")
	case k.Passes < 1 || k.Passes > 16 || k.MemoryKiB < 8 || k.MemoryKiB > 1<<20 || k.Lanes < 1 || k.Lanes > 16:
		return nil, errors.New("its parameters of Argon2id are out of range")
	}
	return k, nil
}

// unlocked is the outcome of opening one text of the key file.
type unlocked struct {
	text, master []byte
	err          error
}

// masterKey returns the key from memory, or else loads it.
func (t *Target) masterKey(ctx context.Context) ([]byte, error) {
	if u := t.unlocked.Load(); u != nil && u.err == nil {
		return u.master, nil
	}
	return t.loadKey(ctx)
}

// keyNames are the two files of the key, which have the same text.
var keyNames = []string{keyName, keyCopyName}

// readKey returns the text of one file of the key. damage is fs.ErrNotExist for a missing file, or says what is wrong
// with the text. A newer format is no damage.
func (t *Target) readKey(ctx context.Context, name string) (text []byte, damage, err error) {
	text, err = t.store.read(ctx, name, nil, maxSmallFile)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fs.ErrNotExist, nil
	}
	if err != nil && !errors.Is(err, errTooLarge) {
		return nil, nil, t.failure(ctx, "read "+name, err)
	}
	_, damage = decodeKeyFile(text)
	if _, ok := errors.AsType[newerError](damage); ok {
		damage = nil
	}
	return text, damage, nil
}

// readEitherKey reads the first intact copy of the key. If no copy is intact, it reports the damage of keyName.
func (t *Target) readEitherKey(ctx context.Context) (text []byte, damage, err error) {
	text, damage, err = t.readKey(ctx, keyName)
	if damage == nil {
		return text, nil, err
	}
	text, copyDamage, err := t.readKey(ctx, keyCopyName)
	if copyDamage == nil {
		return text, nil, err
	}
	return nil, damage, nil
}

// findKey returns the text of the key, which is nil if the target has never been used.
func (t *Target) findKey(ctx context.Context) ([]byte, error) {
	known := t.unlocked.Load()
	text, damage, err := t.readEitherKey(ctx)
	if damage == nil {
		return text, err
	}
	names, err := t.store.children(ctx, "")
	if err != nil {
		return nil, t.failure(ctx, "list its files", err)
	}
	hasData := slices.ContainsFunc(names, func(name string) bool {
		return name == writerName || slices.Contains([]Kind{Instances, Volumes, Clouds}, Kind(name))
	})
	if errors.Is(damage, fs.ErrNotExist) && !hasData && known == nil {
		return nil, nil
	}
	// Another server may have created the key and the data since the first read.
	text, damage, err = t.readEitherKey(ctx)
	switch {
	case damage == nil:
		return text, err
	case hasData && known != nil && known.err == nil: // the next Claim writes it back
		return known.text, nil
	case !errors.Is(damage, fs.ErrNotExist):
		return nil, t.errorf(structs.KindUnavailable, "has a damaged file %s (%v), and no intact %s: put a copy of "+
			"one of them back", keyName, damage, keyCopyName)
	case hasData:
		return nil, t.errorf(structs.KindUnavailable, "has data, but no file %s, and no intact %s: put a copy of one "+
			"of them back, because no backup opens without it", keyName, keyCopyName)
	}
	return nil, t.errorf(structs.KindUnavailable, "has lost all its files: check that it is mounted, or restart the "+
		"servers if it was emptied on purpose")
}

// loadKey reads the key file, which also shows that the target is still there. The key is nil if
// the target has never been used.
func (t *Target) loadKey(ctx context.Context) ([]byte, error) {
	text, err := t.findKey(ctx)
	if text == nil {
		return nil, err
	}
	t.unlocking.Lock()
	defer t.unlocking.Unlock()
	u := t.unlocked.Load()
	if u == nil || !bytes.Equal(u.text, text) {
		u = &unlocked{text: text}
		u.master, u.err = t.unlock(text)
		t.unlocked.Store(u)
	}
	return u.master, u.err
}

// repairKey writes the files of the key that are missing or damaged. loadKey must have succeeded.
func (t *Target) repairKey(ctx context.Context) error {
	for _, name := range keyNames {
		_, damage, err := t.readKey(ctx, name)
		if damage != nil {
			err = t.failure(ctx, "write "+name, t.store.write(ctx, name, t.unlocked.Load().text))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// unlock returns the master key of a key file. Its errors are not ErrDamaged, which would blame
// single backups.
func (t *Target) unlock(text []byte) ([]byte, error) {
	k, err := decodeKeyFile(text)
	if err != nil { // readKey has left only a newer format
		return nil, t.errorf(structs.KindNotSupported, "%v", err)
	}
	master, err := chunkOpener.open(k.wrappingKey(t.passphrase), keyName, k.Key)
	if err != nil || len(master) != keySize {
		return nil, t.errorf(structs.KindInvalid, "does not open with this passphrase (want the one that it had at "+
			"its first use, in passphrase_file)")
	}
	return master, nil
}

// ensureKey gives an unused target a key. Of several servers one succeeds, and all read its key.
func (t *Target) ensureKey(ctx context.Context) error {
	master, err := t.loadKey(ctx)
	if master != nil || err != nil {
		return err
	}
	master = random(keySize)
	text, err := encodeKeyFile(master, t.passphrase, t.cost)
	if err != nil {
		return err
	}
	if err = t.store.create(ctx, keyName, text); err != nil && !errors.Is(err, fs.ErrExist) {
		return t.failure(ctx, "create "+keyName, err)
	}
	if master, err = t.loadKey(ctx); master == nil && err == nil {
		return t.errorf(structs.KindUnavailable, "does not show its new file %s yet", keyName)
	}
	return err
}
