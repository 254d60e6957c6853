package api_test

import (
	"testing"
	"time"

	"golang.org/x/crypto/bcrypt"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/server/identity"
	"github.com/kilonova-cloud/kilonova/server/identity/api/apitest"
)

// authCloud is a cloud whose new passwords have another bcrypt cost than those of its users.
type authCloud struct{ *apitest.Cloud }

func newAuthCloud(t testing.TB, o identity.Options) *authCloud {
	t.Helper()
	o.Passwords = identity.NewPasswords(bcrypt.DefaultCost, 0, 0)
	return &authCloud{apitest.New(t, o)}
}

// passcodePeriod is how long a passcode is valid.
const passcodePeriod = 30 * time.Second

const generic401 = `{"error":{"code":401,"title":"Unauthorized","message":"The request you have made requires authentication."}}`

func (w *authCloud) addTokenKey(k identities.TokenKey, drop ...string) {
	w.T.Helper()
	_, err := identities.TokenKeyRotate.Propose(w.T.Context(), w.Core, &identities.TokenKeyRotateRequest{
		Key: k, Drop: drop})
	require.NoError(w.T, err)
}

func (w *authCloud) grant(g identities.Grant) {
	w.T.Helper()
	_, err := identities.GrantWrite.Propose(w.T.Context(), w.Core, &identities.GrantWriteRequest{Grant: g})
	require.NoError(w.T, err)
}
