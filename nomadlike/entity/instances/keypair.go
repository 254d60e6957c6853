package instances

import (
	"iter"

	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Keypair is a user's public key. The key of the record is (UserID, Name).
type Keypair struct {
	structs.Meta
	UserID      structs.UserID `codec:"u"`
	Name        string         `codec:"name"`
	Type        string         `codec:"type"` // ssh or x509
	PublicKey   string         `codec:"pub"`
	Fingerprint string         `codec:"fp"`
	ID          int64          `codec:"id"` // a small number that Nova's answers carry; assigned by the state
	CreatedAt   structs.Time   `codec:"created"`
}

// KeypairCreateRequest makes a keypair: a taken name is KindConflict, too many are KindQuota.
type KeypairCreateRequest struct {
	Keypair   Keypair           `codec:"k"`
	ProjectID structs.ProjectID `codec:"p,omitempty"` // whose limits hold; "" for the default ones
}

// KeypairDeleteRequest removes a keypair; an unknown one is KindNotFound.
type KeypairDeleteRequest struct {
	UserID structs.UserID `codec:"u"`
	Name   string         `codec:"name"`
}

var keypairTable = state.NewTable("keypairs", func(v *Keypair) []string { return []string{string(v.UserID), v.Name} })

// GetKeypair returns a user's keypair, or nil.
func GetKeypair(r state.Reader, u structs.UserID, name string) *Keypair {
	return keypairTable.Get(r, string(u), name)
}

// Keypairs iterates over a user's keypairs by name.
func Keypairs(r state.Reader, u structs.UserID) iter.Seq[*Keypair] {
	return keypairTable.Scan(r, "id", string(u))
}

// PutKeypair writes a keypair.
func PutKeypair(t *state.Txn, v *Keypair) { keypairTable.Put(t, v) }

// DeleteKeypair removes a keypair and returns it, or nil.
func DeleteKeypair(t *state.Txn, u structs.UserID, name string) *Keypair {
	return keypairTable.Delete(t, string(u), name)
}

// KeypairCreate makes a keypair within the user's quota.
var KeypairCreate = fsm.RegisterOnce(9, "keypair-create",
	func(tx *state.Txn, r *KeypairCreateRequest) (*Keypair, error) {
		k := &r.Keypair
		if GetKeypair(tx, k.UserID, k.Name) != nil {
			return nil, structs.Errorf(structs.KindConflict, "Key pair '%s' already exists.", k.Name)
		}
		n := int64(0)
		for range Keypairs(tx, k.UserID) {
			n++
		}
		if limit := UserQuotaLimits(tx, r.ProjectID, k.UserID).KeyPairs; limit >= 0 && n >= limit {
			return nil, structs.Errorf(structs.KindQuota, "Quota exceeded, too many key pairs.")
		}
		k.ID = tx.NextNum("keypairs")
		PutKeypair(tx, k)
		return k, nil
	})

// KeypairDelete removes a keypair.
var KeypairDelete = fsm.RegisterOnce(10, "keypair-delete",
	func(tx *state.Txn, r *KeypairDeleteRequest) (fsm.None, error) {
		if DeleteKeypair(tx, r.UserID, r.Name) == nil {
			return fsm.None{}, structs.Errorf(structs.KindNotFound, "Keypair %s not found for user %s", r.Name,
				r.UserID)
		}
		return fsm.None{}, nil
	})
