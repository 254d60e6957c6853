package nomadlike

import (
	"cmp"
	"crypto/rand"
	"slices"
	"time"

	"github.com/kilonova-cloud/kilonova/internal/clock"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// TokenKeySettle is the time during which a new key verifies tokens but does not sign any. Until
// then all servers that keep up have received it, so none of them gets a token of an unknown key. A
// key without an older one signs at once.
const TokenKeySettle = 10 * time.Second

// NewTokenKey returns a new random key. It must not be called by the state machine.
func NewTokenKey(now structs.Time) identities.TokenKey {
	k := identities.TokenKey{ID: NewHexID(), Key: make([]byte, 32), CreatedAt: now}
	_, _ = rand.Read(k.Key) // crypto/rand never fails
	return k
}

// RotateTokenKeys returns the change to the token keys that the leader should propose now, or nil
// if there is none. ttl is the maximum lifetime of a token. A key is added if the newest is older
// than ttl. A key is removed when its successor has been signing for ttl, because none of its
// tokens is valid any more. Keys that a wrong clock has dated in the future do not count.
func RotateTokenKeys(keys []*identities.TokenKey, now structs.Time,
	ttl time.Duration) *identities.TokenKeyRotateRequest {
	keys = slices.DeleteFunc(TokenKeysByAge(keys), func(k *identities.TokenKey) bool {
		return k.CreatedAt.Sub(now) > clock.MaxStep
	})
	if n := len(keys); n > 0 && now.Sub(keys[n-1].CreatedAt) < ttl {
		return nil
	}
	req := &identities.TokenKeyRotateRequest{Key: NewTokenKey(now)}
	for i := range len(keys) - 1 {
		if now.Sub(keys[i+1].CreatedAt) >= ttl+2*TokenKeySettle {
			req.Drop = append(req.Drop, keys[i].ID)
		}
	}
	return req
}

// TokenKeysByAge returns a copy of keys, sorted from the oldest to the newest.
func TokenKeysByAge(keys []*identities.TokenKey) []*identities.TokenKey {
	keys = slices.Clone(keys)
	slices.SortFunc(keys, func(a, b *identities.TokenKey) int {
		return cmp.Or(cmp.Compare(a.CreatedAt, b.CreatedAt), cmp.Compare(a.ID, b.ID))
	})
	return keys
}
