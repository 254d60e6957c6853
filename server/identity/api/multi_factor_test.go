package api_test

import (
	"context"
	"encoding/base32"
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/identity"
	"github.com/kilonova-cloud/kilonova/server/identity/api/apitest"
	"github.com/kilonova-cloud/kilonova/server/identity/api/resource"
	"github.com/kilonova-cloud/kilonova/server/identity/token"
)

const seed = "12345678901234567890"

func (w *authCloud) giveSeed(u structs.UserID, id string) {
	w.T.Helper()
	_, err := identities.CredentialWrite.Propose(context.Background(), w.Core, &identities.CredentialWriteRequest{
		Credential: identities.Credential{ID: id, UserID: u, Type: "totp",
			Blob: base32.StdEncoding.EncodeToString([]byte(seed))}})
	require.NoError(w.T, err)
}

// code is the passcode of so many steps after now.
func (w *authCloud) code(steps int64) string {
	return token.Passcode([]byte(seed), w.Now().Add(time.Duration(steps)*passcodePeriod))
}

func (w *authCloud) login(identity string, header ...string) apitest.Answer {
	w.T.Helper()
	return w.Do("POST", "/auth/tokens", "", `{"auth":{"identity":`+identity+`}}`, header...)
}

func (w *authCloud) byTOTP(u identities.User, code string) string {
	return fmt.Sprintf(`{"methods":["totp"],"totp":{"user":{"id":%q,"passcode":%q}}}`, u.ID, code)
}

func byBoth(u identities.User, password, code string) string {
	return fmt.Sprintf(
		`{"methods":["password","totp"],"password":{"user":{"id":%q,"password":%q}},"totp":{"user":{"id":%q,"passcode":%q}}}`, u.ID, password, u.ID, code)
}

func byPasswordID(u identities.User, password string) string {
	return fmt.Sprintf(`{"methods":["password"],"password":{"user":{"id":%q,"password":%q}}}`, u.ID, password)
}

const passcodeSuffices = `{"user": {"options": {"multi_factor_auth_rules": [["totp"], ["password"]]}}}`

func TestTOTPLogin(t *testing.T) {
	t.Parallel()
	w := newAuthCloud(t, identity.Options{})
	w.giveSeed(w.Demo.ID, "seed")
	assert.Equal(t, generic401, w.login(w.byTOTP(w.Demo, w.code(0))).Body, "no rule allows a passcode alone")
	w.Want(200, "PATCH", "/users/"+string(w.Demo.ID), w.AdminToken(), passcodeSuffices)
	for name, code := range map[string]string{"none": "", "wrong": "000000x", "two steps ago": w.code(-2),
		"the next": w.code(1)} {
		assert.Equal(t, generic401, w.login(w.byTOTP(w.Demo, code)).Body, name)
	}
	a := w.login(w.byTOTP(w.Demo, w.code(-1)))
	require.Equal(t, 201, a.Status, "the step before: %s", a.Body)
	assert.Contains(t, a.Body, `"methods":["totp"]`)
	assert.Equal(t, 401, w.login(w.byTOTP(w.Demo, w.code(-1))).Status, "once")
	assert.Equal(t, 201, w.login(w.byTOTP(w.Demo, w.code(0))).Status)
	assert.Equal(t, 401, w.login(w.byTOTP(w.Demo, w.code(0))).Status, "once")
	assert.Equal(t, 401, w.login(w.byTOTP(w.Demo, w.code(-1))).Status, "nor an older one")
	w.Pass(passcodePeriod)
	assert.Equal(t, 401, w.login(w.byTOTP(w.Admin, w.code(0))).Status, "another's")
	assert.Equal(t, 401, w.login(byBoth(w.Demo, "wr0ng", w.code(0))).Status)
	both := w.login(byBoth(w.Demo, apitest.DemoPassword, w.code(0)))
	require.Equal(t, 201, both.Status, "a wrong password has not used the passcode up")
	assert.Contains(t, both.Body, `"methods":["password","totp"]`)
	w.Pass(passcodePeriod)
	two := fmt.Sprintf(
		`{"methods":["password","totp"],"password":{"user":{"id":%q,"password":%q}},"totp":{"user":{"id":%q,"passcode":%q}}}`, w.Admin.ID, apitest.AdminPassword, w.Demo.ID, w.code(0))
	assert.Equal(t, 401, w.login(two).Status, "of two users")
	for _, body := range []string{`{"methods":["totp"],"totp":{}}`, `{"methods":["totp"],"totp":{"user":{}}}`,
		`{"methods":["totp"],"totp":7}`, `{"methods":["totp"],"totp":{"user":{"name":"demo","passcode":"1"}}}`} {
		assert.Equal(t, 400, w.login(body).Status, body)
	}
}

// Of many logins at once with one passcode one holds.
func TestPasscodesAreUsedOnce(t *testing.T) {
	t.Parallel()
	w := newAuthCloud(t, identity.Options{})
	w.giveSeed(w.Demo.ID, "seed")
	w.Want(200, "PATCH", "/users/"+string(w.Demo.ID), w.AdminToken(), passcodeSuffices)
	codes := make(chan int, 8)
	for range cap(codes) {
		go func() { codes <- w.login(w.byTOTP(w.Demo, w.code(0))).Status }()
	}
	held := 0
	for range cap(codes) {
		if <-codes == 201 {
			held++
		}
	}
	assert.Equal(t, 1, held)
}

func (w *authCloud) setRules(u identities.User, on *bool, rules ...[]string) {
	u.Options = &identities.UserOptions{MultiFactor: on, MultiFactorRules: rules}
	w.Upsert(&identities.IdentityUpsertRequest{Users: []identities.User{u}})
}

func TestMultiFactor(t *testing.T) {
	t.Parallel()
	w := newAuthCloud(t, identity.Options{})
	w.giveSeed(w.Demo.ID, "seed")
	w.giveSeed(w.Admin.ID, "admins")
	w.setRules(w.Demo, nil, []string{"password", "totp"}, []string{"token", "totp"}, []string{"saml2"})

	a := w.login(byPasswordID(w.Demo, apitest.DemoPassword))
	require.Equal(t, http.StatusUnauthorized, a.Status)
	assert.Empty(t, a.Header.Get("X-Subject-Token"))
	receipt := a.Header.Get("Openstack-Auth-Receipt")
	require.NotEmpty(t, receipt)
	body := a.JSON(t)
	assert.Equal(t, []any{[]any{"password", "totp"}}, body["required_auth_methods"])
	r := body["receipt"].(map[string]any)
	assert.Equal(t, []any{"password"}, r["methods"])
	assert.Equal(t, map[string]any{"id": string(w.Demo.ID), "name": "demo", "domain": map[string]any{
		"id": "default", "name": "Default"}}, r["user"])
	assert.Equal(t, resource.Time(structs.TimeOf(w.Now()).Add(5*time.Minute)), r["expires_at"])

	_, err := w.Auth.Verify(receipt)
	require.ErrorIs(t, err, identity.ErrUnauthorized, "a receipt is no token")
	byToken := fmt.Sprintf(`{"methods":["token"],"token":{"id":%q}}`, receipt)
	assert.Equal(t, 404, w.login(byToken).Status)
	withToken := w.login(w.byTOTP(w.Demo, w.code(-1)), "Openstack-Auth-Receipt", w.DemoToken())
	assert.Contains(t, withToken.Body, "Could not find auth receipt", "nor is a token a receipt")
	wrong := w.login(w.byTOTP(w.Demo, "1"), "Openstack-Auth-Receipt", receipt)
	assert.Equal(t, generic401, wrong.Body)
	others := w.login(w.byTOTP(w.Admin, w.code(0)), "Openstack-Auth-Receipt", receipt)
	assert.Equal(t, 401, others.Status, "another's receipt")
	held := w.login(w.byTOTP(w.Demo, w.code(0)), "Openstack-Auth-Receipt", receipt)
	require.Equal(t, 201, held.Status, held.Body)
	assert.Contains(t, held.Body, `"methods":["password","totp"]`)
	again := w.login(fmt.Sprintf(`{"methods":["token"],"token":{"id":%q}}`, held.Header.Get("X-Subject-Token")))
	assert.Equal(t, 201, again.Status, "what a token has shown stays shown")
	assert.Equal(t, 401, w.login(fmt.Sprintf(`{"methods":["token"],"token":{"id":%q}}`, w.DemoToken())).Status,
		"a token of the password alone is not enough")

	w.Pass(5 * time.Minute)
	assert.Contains(t, w.login(w.byTOTP(w.Demo, w.code(0)), "Openstack-Auth-Receipt", receipt).Body,
		"Could not find auth receipt", "it is over")
	w.Pass(passcodePeriod)
	receipt = w.login(byPasswordID(w.Demo, apitest.DemoPassword)).Header.Get("Openstack-Auth-Receipt")
	u := identities.GetUser(w.Core.Stale(), w.Demo.ID)
	changed := *u
	changed.PasswordAt = structs.TimeOf(w.Now()) + 1
	w.Upsert(&identities.IdentityUpsertRequest{Users: []identities.User{changed}})
	assert.Contains(t, w.login(w.byTOTP(w.Demo, w.code(0)), "Openstack-Auth-Receipt", receipt).Body,
		"Could not find auth receipt", "the password is another")

	off := false
	for name, set := range map[string]func(){
		"off":                            func() { w.setRules(w.Demo, &off, []string{"password", "totp"}) },
		"no rules":                       func() { w.setRules(w.Demo, nil) },
		"rules that nobody could follow": func() { w.setRules(w.Demo, nil, []string{"saml2"}, []string{}) },
		"what is unknown is ignored":     func() { w.setRules(w.Demo, nil, []string{"password", "saml2"}) },
	} {
		set()
		assert.Equal(t, 201, w.login(byPasswordID(w.Demo, apitest.DemoPassword)).Status, name)
	}
}

// A receipt lives as long as the operator says.
func TestLifeOfReceipts(t *testing.T) {
	t.Parallel()
	w := newAuthCloud(t, identity.Options{})
	w.Serve(identity.Options{ReceiptTTL: time.Minute})
	w.giveSeed(w.Demo.ID, "seed")
	w.setRules(w.Demo, nil, []string{"password", "totp"})
	for late, want := range map[time.Duration]int{time.Minute - time.Microsecond: 201, time.Minute: 401} {
		a := w.login(byPasswordID(w.Demo, apitest.DemoPassword))
		assert.Equal(t, resource.Time(structs.TimeOf(w.Now()).Add(time.Minute)),
			a.JSON(t)["receipt"].(map[string]any)["expires_at"])
		w.Pass(late)
		assert.Equal(t, want, w.login(w.byTOTP(w.Demo, w.code(0)), "Openstack-Auth-Receipt",
			a.Header.Get("Openstack-Auth-Receipt")).Status, late)
		w.Pass(passcodePeriod) // of another passcode
	}
}

// secure returns a cloud with rules for passwords.
func secure(t *testing.T, s identity.Security) *authCloud {
	t.Helper()
	return newAuthCloud(t, identity.Options{Security: s})
}

func TestLoginLockout(t *testing.T) {
	t.Parallel()
	w := secure(t, identity.Security{LockoutFailures: 3, LockoutDuration: time.Minute})
	w.giveSeed(w.Demo.ID, "seed")
	right := func() int { return w.login(byPasswordID(w.Demo, apitest.DemoPassword)).Status }
	wrong := func() { require.Equal(t, generic401, w.login(byPasswordID(w.Demo, "wr0ng")).Body) }
	failures := func() int { return identities.GetUser(w.Core.Stale(), w.Demo.ID).Failures }
	wrong()
	wrong()
	require.Equal(t, 2, failures())
	require.Equal(t, 201, right())
	require.Zero(t, failures(), "a right one clears the count")
	wrong()
	wrong()
	require.Equal(t, 401, w.login(w.byTOTP(w.Demo, "1")).Status)
	require.Equal(t, 3, failures(), "passcodes count")
	require.Equal(t, generic401, w.login(byPasswordID(w.Demo, apitest.DemoPassword)).Body,
		"locked out, and not told so")
	require.Equal(t, 401, w.login(w.byTOTP(w.Demo, w.code(0))).Status)
	wrong()
	require.Equal(t, 3, failures())
	w.Pass(time.Minute)
	wrong()
	require.Equal(t, 1, failures(), "a new count")
	require.Equal(t, 201, right())
	require.Equal(t, 401, w.login(byBoth(w.Demo, apitest.DemoPassword, "1")).Status)
	require.Equal(t, 401, w.login(byBoth(w.Demo, apitest.DemoPassword, "1")).Status)
	require.Equal(t, 2, failures(), "the password alone clears nothing")
}

// An ordinary login writes nothing.
func TestLoginWritesNothing(t *testing.T) {
	t.Parallel()
	w := secure(t, identity.Security{LockoutFailures: 3, InactiveDays: 30})
	require.Equal(t, 201, w.login(byPasswordID(w.Demo, apitest.DemoPassword)).Status)
	before := identities.GetUser(w.Core.Stale(), w.Demo.ID).ModifyIndex
	require.Equal(t, 201, w.login(byPasswordID(w.Demo, apitest.DemoPassword)).Status)
	require.Equal(t, before, identities.GetUser(w.Core.Stale(), w.Demo.ID).ModifyIndex)
	w.Pass(24 * time.Hour)
	require.Equal(t, 201, w.login(byPasswordID(w.Demo, apitest.DemoPassword)).Status)
	require.NotEqual(t, before, identities.GetUser(w.Core.Stale(), w.Demo.ID).ModifyIndex,
		"a day later it is known that it is active")
	w.Pass(31 * 24 * time.Hour)
	require.Equal(t, generic401, w.login(byPasswordID(w.Demo, apitest.DemoPassword)).Body, "inactive")
}

// Whoever knows the password, and nobody else, is told that it is to be changed.
func TestExpiredPassword(t *testing.T) {
	t.Parallel()
	w := secure(t, identity.Security{})
	u := w.Demo
	u.PasswordExpires = structs.TimeOf(w.Now())
	w.Upsert(&identities.IdentityUpsertRequest{Users: []identities.User{u}})
	require.Contains(t, w.login(byPasswordID(w.Demo, apitest.DemoPassword)).Body,
		"The password is expired and needs to be changed for user: "+string(w.Demo.ID)+".")
	require.Equal(t, generic401, w.login(byPasswordID(w.Demo, "wr0ng")).Body)
	u.Enabled = false
	w.Upsert(&identities.IdentityUpsertRequest{Users: []identities.User{u}})
	require.Equal(t, generic401, w.login(byPasswordID(w.Demo, apitest.DemoPassword)).Body)
}

// Who is unknown, wrong, disabled, locked out or inactive gets the same answer for the same work:
// one comparison, and one write where wrong passwords are counted.
func TestEqualAnswers(t *testing.T) {
	t.Parallel()
	w := secure(t, identity.Security{LockoutFailures: 3, InactiveDays: 1})
	user := func(id structs.UserID, f func(*identities.User)) {
		u := w.Demo
		u.ID, u.Name, u.CreatedAt = id, string(id), structs.TimeOf(w.Now())
		f(&u)
		w.Upsert(&identities.IdentityUpsertRequest{Users: []identities.User{u}})
	}
	user("right", func(*identities.User) {})
	user("off", func(u *identities.User) { u.Enabled = false })
	user("locked", func(u *identities.User) { u.Failures = 3 })
	user("idle", func(u *identities.User) { u.ActiveAt = structs.TimeOf(w.Now()).Add(-72 * time.Hour) })
	user("bare", func(u *identities.User) { u.PasswordHash = nil })
	for id, password := range map[string]string{"right": "wr0ng", "nobody": apitest.DemoPassword,
		"off":    apitest.DemoPassword,
		"locked": apitest.DemoPassword, "idle": apitest.DemoPassword, "bare": apitest.DemoPassword} {
		work, before := 0, w.Core.Stale().Index()
		w.Passwords.Observe = func(int) { work++ }
		a := w.login(byPasswordID(identities.User{ID: structs.UserID(id)}, password))
		assert.Equal(t, generic401, a.Body, id)
		assert.Equal(t, 401, a.Status, id)
		assert.Equal(t, 1, work, id)
		assert.Equal(t, before+1, w.Core.Stale().Index(), id)
	}
}
