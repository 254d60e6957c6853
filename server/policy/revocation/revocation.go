// Package revocation ends what lasts longer than a request's check, such as a download or a console,
// when the rights that it began with are revoked. The expiry of the token alone ends nothing, because
// a transfer or a session may well take longer than a token lasts.
package revocation

import (
	"encoding/json"
	"slices"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// ErrRevoked is returned for rights that have ended.
var ErrRevoked = structs.Errorf(structs.KindUnauthorized, "the token was revoked or has lost a role")

// Verifier verifies tokens, like httpapi.Authenticator.
type Verifier interface {
	Verify(token string) (*policy.Token, error)
}

// Rechecker is a Verifier that can tell whether a token would still be valid if it had not expired.
// With other verifiers, no revocation is noticed after the token's expiry.
type Rechecker interface {
	Recheck(*policy.Token) (*policy.Token, error)
}

// Rights are the token with which something began. The zero value is never revoked.
type Rights struct {
	text  policy.Secret
	token *policy.Token
}

// Of returns the rights of a caller.
func Of(c policy.Caller) Rights { return Rights{c.Token, c.Claims} }

// Check returns ErrRevoked if the token is no longer accepted or has lost a role, and an error of
// KindUnavailable if v cannot tell.
func (r Rights) Check(v Verifier) error {
	if r.token == nil || v == nil || r.text.Reveal() == "" {
		return nil
	}
	now, err := r.current(v)
	if structs.IsKind(err, structs.KindUnavailable) {
		return err
	}
	if err != nil || slices.ContainsFunc(r.token.Roles, func(role string) bool { return !now.Has(role) }) {
		return ErrRevoked
	}
	return nil
}

func (r Rights) current(v Verifier) (*policy.Token, error) {
	if !r.expired() {
		if t, err := v.Verify(r.text.Reveal()); err == nil || !r.expired() {
			return t, err
		}
	}
	if v, ok := v.(Rechecker); ok {
		return v.Recheck(r.token)
	}
	return r.token, nil
}

func (r Rights) expired() bool { return r.token.ExpiresAt <= structs.TimeOf(time.Now()) }

// sealed is the encoding of Rights.
type sealed struct {
	Text  string
	Token *policy.Token
}

// Seal encrypts the rights for the state. The key must be a random secret that the state lacks.
func (r Rights) Seal(key string) []byte {
	if r.token == nil {
		return nil
	}
	plain, _ := json.Marshal(sealed{r.text.Reveal(), r.token}) // of strings and numbers
	return nomadlike.SecretKey(key).Seal("", string(plain))
}

// Open decrypts the result of Seal.
func Open(key string, data []byte) (Rights, error) {
	plain, err := nomadlike.SecretKey(key).Open("", data)
	var s sealed
	if err == nil && plain != "" {
		err = json.Unmarshal([]byte(plain), &s)
	}
	return Rights{policy.NewSecret(s.Text), s.Token}, err
}
