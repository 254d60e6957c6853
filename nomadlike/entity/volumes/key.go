package volumes

import (
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// key is the passphrase of an encrypted volume, backup or instance. It has a table of its own, so that
// no list or event shows it. The root key encrypts it in the log and in snapshots.
type key struct {
	structs.Meta
	OwnerID    string `codec:"id"`
	Passphrase []byte `codec:"k"`
}

var keyTable = state.NewTable("volume_keys", func(v *key) []string { return []string{v.OwnerID} })

// passphrase returns the key of a volume or backup, or nil.
func passphrase[ID ~string](r state.Reader, owner ID) []byte {
	if k := keyTable.Get(r, string(owner)); k != nil {
		return k.Passphrase
	}
	return nil
}

// setPassphrase stores the key of a volume or backup, unless it is empty.
func setPassphrase[ID ~string](tx *state.Txn, owner ID, passphrase []byte) {
	if len(passphrase) > 0 {
		keyTable.Put(tx, &key{OwnerID: string(owner), Passphrase: passphrase})
	}
}

// InstanceKey returns the key of an instance's local disks and TPM, or nil.
func InstanceKey(r state.Reader, id structs.InstanceID) []byte { return passphrase(r, id) }

// SetInstanceKey stores the key of an instance. An empty one removes it.
func SetInstanceKey(tx *state.Txn, id structs.InstanceID, key []byte) {
	if len(key) == 0 && InstanceKey(tx, id) != nil {
		keyTable.Delete(tx, string(id))
	}
	setPassphrase(tx, id, key)
}
