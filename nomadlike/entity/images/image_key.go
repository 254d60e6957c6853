package images

import (
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// key is the passphrase of an encrypted image. It has a table of its own, so that no list or event shows it.
// It goes with its image: the disks of instances are copies with keys of their own.
type key struct {
	structs.Meta
	ImageID    structs.ImageID `codec:"id"`
	Passphrase []byte          `codec:"k"`
}

var keyTable = state.NewTable("image_keys", func(v *key) []string { return []string{string(v.ImageID)} })

// Key returns the passphrase of an encrypted image, or nil.
func Key(r state.Reader, id structs.ImageID) []byte {
	if k := keyTable.Get(r, string(id)); k != nil {
		return k.Passphrase
	}
	return nil
}

// PutImageWithKey writes a new image, which is encrypted unless passphrase is empty.
func PutImageWithKey(tx *state.Txn, i *Image, passphrase []byte) {
	i.Encrypted = len(passphrase) > 0
	if i.Encrypted {
		keyTable.Put(tx, &key{ImageID: i.ID, Passphrase: passphrase})
	}
	PutImage(tx, i)
}

// IsEncrypted reports whether an image exists and is encrypted.
func IsEncrypted(r state.Reader, id structs.ImageID) bool { return Key(r, id) != nil }
