package token

import (
	"slices"

	"github.com/fernet/fernet-go"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// TokenKeys returns all token keys, for nomadlike.RotateTokenKeys.
func TokenKeys(r state.Reader) []*identities.TokenKey { return slices.Collect(identities.TokenKeys(r)) }

// signingKey returns the newest key that all servers have had time to receive.
func signingKey(r state.Reader, now structs.Time) (*fernet.Key, error) {
	keys := nomadlike.TokenKeysByAge(TokenKeys(r))
	if len(keys) == 0 {
		return nil, structs.Errorf(structs.KindUnavailable,
			"the cluster has no token key yet; its leader creates one soon")
	}
	chosen := keys[len(keys)-1]
	if n := len(keys); n > 1 && now.Sub(chosen.CreatedAt) < nomadlike.TokenKeySettle {
		chosen = keys[n-2]
	}
	return fernetKey(chosen)
}

func fernetKey(k *identities.TokenKey) (*fernet.Key, error) {
	var f fernet.Key
	if len(k.Key) != len(f) {
		return nil, structs.Errorf(structs.KindInternal, "invalid length %d of token key %s (want %d bytes)",
			len(k.Key), k.ID, len(f))
	}
	copy(f[:], k.Key)
	return &f, nil
}

// verifyKeys returns all keys, newest first, because most tokens use the newest one.
func verifyKeys(r state.Reader) []*fernet.Key {
	var out []*fernet.Key
	for _, k := range slices.Backward(nomadlike.TokenKeysByAge(TokenKeys(r))) {
		if f, err := fernetKey(k); err == nil {
			out = append(out, f)
		}
	}
	return out
}
