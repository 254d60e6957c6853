// Package admission stores which machines may join the cluster, and which key each host has.
package admission

import (
	"iter"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Token is the record of a join token. Any number of machines can use it until it expires, unless
// it has a HostID.
type Token struct {
	structs.Meta
	ID        string       `codec:"id"`
	Hash      string       `codec:"hash"` // SHA-256 of the secret
	Server    bool         `codec:"server,omitempty"`
	CreatedAt structs.Time `codec:"created"`
	ExpiresAt structs.Time `codec:"expires"`
	// HostID is an existing host that gets a new key with this token, as do those that share its key.
	// UsedBy is the new key.
	HostID structs.HostID `codec:"host,omitempty"`
	UsedBy string         `codec:"used,omitempty"`
}

// TokenRevokeRequest removes a token, and locks out the hosts that have joined with it but have not
// registered. An unknown token is KindNotFound.
type TokenRevokeRequest struct {
	ID string `codec:"id"`
}

var tokenTable = state.NewTable("join_tokens", func(t *Token) []string { return []string{t.ID} })

// Tokens iterates over the tokens by id. Some may have expired.
func Tokens(r state.Reader) iter.Seq[*Token] { return tokenTable.All(r) }

// AwaitedTokens returns the ids of tokens used by hosts that have joined but not yet registered.
// Only revoking the token locks such a host out.
func AwaitedTokens(r state.Reader) map[string]bool {
	ids := map[string]bool{}
	for k := range hostKeyTable.All(r) {
		if !k.LockedOut && instances.GetHost(r, k.HostID) == nil {
			ids[k.TokenID] = true
		}
	}
	return ids
}

// TokenCreate stores a token and removes the expired ones, except for AwaitedTokens.
var TokenCreate = fsm.RegisterOnce(200, "join-token-create", func(tx *state.Txn, t *Token) (fsm.None, error) {
	awaited := AwaitedTokens(tx)
	for _, old := range slices.Collect(Tokens(tx)) {
		if old.ExpiresAt <= t.CreatedAt && !awaited[old.ID] {
			tokenTable.Delete(tx, old.ID)
		}
	}
	tokenTable.Put(tx, t)
	return fsm.None{}, nil
})

// TokenRevoke removes a token.
var TokenRevoke = fsm.RegisterOnce(201, "join-token-revoke",
	func(tx *state.Txn, r *TokenRevokeRequest) (fsm.None, error) {
		if tokenTable.Delete(tx, r.ID) == nil {
			return fsm.None{}, structs.Errorf(structs.KindNotFound, "no join token has the id %q", r.ID)
		}
		for _, k := range slices.Collect(hostKeyTable.All(tx)) {
			if k.TokenID == r.ID && instances.GetHost(tx, k.HostID) == nil {
				LockOut(tx, k.HostID)
			}
		}
		return fsm.None{}, nil
	})
