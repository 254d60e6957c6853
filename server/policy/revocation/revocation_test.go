package revocation

import (
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// verifier answers with roles, or refuses if it has none.
type verifier []string

func (v verifier) Verify(string) (*policy.Token, error) {
	if v == nil {
		return nil, errors.New("invalid")
	}
	return &policy.Token{Roles: v}, nil
}

type rechecker struct {
	verifier
	expired verifier
}

func (r rechecker) Recheck(*policy.Token) (*policy.Token, error) { return r.expired.Verify("") }

func rights(left time.Duration) Rights {
	return Of(policy.Caller{Token: policy.NewSecret("the-token"),
		Claims: &policy.Token{Roles: []string{"member"}, ExpiresAt: structs.TimeOf(time.Now().Add(left))}})
}

func TestCheck(t *testing.T) {
	t.Parallel()
	valid, expired := rights(time.Hour), rights(-time.Hour)
	require.NoError(t, valid.Check(verifier{"member", "manager"}))
	require.ErrorIs(t, valid.Check(verifier{"reader"}), ErrRevoked)
	require.ErrorIs(t, valid.Check(verifier(nil)), ErrRevoked)
	require.NoError(t, expired.Check(verifier(nil)))
	require.NoError(t, expired.Check(rechecker{expired: verifier{"member"}}))
	require.ErrorIs(t, expired.Check(rechecker{expired: verifier{"reader"}}), ErrRevoked)
}

func TestSeal(t *testing.T) {
	t.Parallel()
	data := rights(time.Hour).Seal("key")
	require.NotContains(t, string(data), "the-token")
	opened, err := Open("key", data)
	require.NoError(t, err)
	require.Equal(t, "the-token", opened.text.Reveal())
	require.ErrorIs(t, opened.Check(verifier{"reader"}), ErrRevoked)
	_, err = Open("other", data)
	require.Error(t, err)

	older, err := Open("key", nil)
	require.NoError(t, err)
	require.NoError(t, older.Check(verifier(nil)))
}
