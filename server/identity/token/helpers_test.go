package token

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/crypto/bcrypt"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/coretest"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/identity/bootstrap"
)

const (
	adminPassword = "admin-s3cret-Pw"
	demoPassword  = "demo-s3cret-Pw"
)

// world is a core with an administrator, a demo user and a token key, and an authenticator whose
// clock the test sets.
type world struct {
	t      testing.TB
	core   *coretest.Core
	auth   *Authenticator
	clock  time.Time
	admin  identities.User
	demo   identities.User
	issued string // token of a test, for its helpers
}

func newWorld(t testing.TB) *world {
	t.Helper()
	w := &world{t: t, core: coretest.New(), clock: time.Now().Truncate(time.Microsecond)}
	req, err := bootstrap.Request(bootstrap.Options{AdminPassword: adminPassword, DemoPassword: demoPassword,
		BcryptCost: bcrypt.MinCost, Now: w.now()})
	require.NoError(t, err)
	w.admin, w.demo = req.Users[0], req.Users[1]
	w.upsert(req)
	w.addKey(nomadlike.NewTokenKey(w.now()))
	w.auth = NewAuthenticator(w.core, func() time.Time { return w.clock })
	return w
}

func (w *world) now() structs.Time { return structs.TimeOf(w.clock) }

func (w *world) upsert(req *identities.IdentityUpsertRequest) {
	w.t.Helper()
	_, err := identities.IdentityUpsert.Propose(context.Background(), w.core, req)
	require.NoError(w.t, err)
}

func (w *world) addKey(k identities.TokenKey, drop ...string) {
	w.t.Helper()
	_, err := identities.TokenKeyRotate.Propose(context.Background(), w.core, &identities.TokenKeyRotateRequest{
		Key: k, Drop: drop})
	require.NoError(w.t, err)
}

// issue returns a token of a user on its own project.
func (w *world) issue(u identities.User) string {
	w.t.Helper()
	tok, err := w.auth.Issue(u.ID, u.DefaultProjectID, time.Hour, "password")
	require.NoError(w.t, err)
	return tok
}
