package identities

import (
	"iter"

	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// TokenKey is a key that encrypts and signs tokens. The newest key signs, and all keys verify. The
// leader adds new keys, and removes those whose tokens have all expired.
type TokenKey struct {
	structs.Meta
	ID        string       `codec:"id"`
	Key       []byte       `codec:"key" json:"-"` // 32 bytes, a Fernet key
	CreatedAt structs.Time `codec:"created"`
}

// Revocation invalidates the token with AuditID until the token expires.
type Revocation struct {
	structs.Meta
	AuditID   string       `codec:"id"`
	ExpiresAt structs.Time `codec:"exp"`
}

// TokenKeyRotateRequest adds Key and removes the keys with the ids in Drop.
type TokenKeyRotateRequest struct {
	Key  TokenKey `codec:"key"`
	Drop []string `codec:"drop"`
}

// TokenRevokeRequest invalidates a token.
type TokenRevokeRequest struct {
	Revocation Revocation `codec:"r"`
}

var (
	tokenKeyTable   = state.NewTable("token_keys", func(v *TokenKey) []string { return []string{v.ID} })
	revocationTable = state.NewTable("revocations", func(v *Revocation) []string { return []string{v.AuditID} })
)

// TokenKeys iterates over the token keys by id.
func TokenKeys(r state.Reader) iter.Seq[*TokenKey] { return tokenKeyTable.All(r) }

// Revoked reports whether the token with that audit id is revoked.
func Revoked(r state.Reader, auditID string) bool { return revocationTable.Get(r, auditID) != nil }

// Revocations iterates over all revocations.
func Revocations(r state.Reader) iter.Seq[*Revocation] { return revocationTable.All(r) }

// PutTokenKey stores a token key.
func PutTokenKey(t *state.Txn, v *TokenKey) { tokenKeyTable.Put(t, v) }

// DeleteTokenKey removes a token key. It does nothing if there is none with this id.
func DeleteTokenKey(t *state.Txn, id string) { tokenKeyTable.Delete(t, id) }

// PutRevocation stores a revocation.
func PutRevocation(t *state.Txn, v *Revocation) { revocationTable.Put(t, v) }

// DeleteRevocation removes a revocation. It does nothing if there is none with this id.
func DeleteRevocation(t *state.Txn, auditID string) { revocationTable.Delete(t, auditID) }

// TokenKeyRotate adds a token key and drops old ones.
var TokenKeyRotate = fsm.Register(3, "token-key-rotate",
	func(tx *state.Txn, r *TokenKeyRotateRequest) (fsm.None, error) {
		PutTokenKey(tx, &r.Key)
		for _, id := range r.Drop {
			DeleteTokenKey(tx, id)
		}
		return fsm.None{}, nil
	})

// TokenRevoke voids a token.
var TokenRevoke = fsm.Register(4, "token-revoke", func(tx *state.Txn, r *TokenRevokeRequest) (fsm.None, error) {
	PutRevocation(tx, &r.Revocation)
	return fsm.None{}, nil
})
