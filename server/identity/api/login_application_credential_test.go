package api_test

import (
	"context"
	"fmt"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/identity"
	"github.com/kilonova-cloud/kilonova/server/identity/api/apitest"
)

// Which application credentials there are is told by neither the answer nor the work: a wrong
// secret, one that is over, one of a disabled user and none at all are one comparison of the same
// cost.
func TestApplicationCredentialsAreNotTold(t *testing.T) {
	t.Parallel()
	w := newAuthCloud(t, identity.Options{})
	off := w.Demo
	off.ID, off.Name, off.Enabled = "off", "off", false
	w.Upsert(&identities.IdentityUpsertRequest{Users: []identities.User{off}})
	hash, err := identity.HashPassword("s3cret", 4)
	require.NoError(t, err)
	for id, c := range map[string]identities.ApplicationCredential{
		"good": {UserID: w.Demo.ID}, "over": {UserID: w.Demo.ID, ExpiresAt: structs.TimeOf(w.Now())}, "disabled": {
			UserID: "off"}} {
		c.ID, c.Name, c.ProjectID, c.SecretHash, c.RoleIDs = id, id, w.Demo.DefaultProjectID, hash, []structs.RoleID{
			w.Role("member")}
		_, err := identities.ApplicationCredentialCreate.Propose(context.Background(), w.Core,
			&identities.ApplicationCredentialCreateRequest{Credential: c})
		require.NoError(t, err)
	}
	login := func(id, secret string) apitest.Answer {
		return w.login(
			fmt.Sprintf(`{"methods":["application_credential"],"application_credential":{"id":%q,"secret":%q}}`, id,
				secret))
	}
	require.Equal(t, 201, login("good", "s3cret").Status)
	for id, secret := range map[string]string{"good": "wrong", "over": "s3cret", "disabled": "s3cret",
		"none": "s3cret"} {
		var costs []int
		w.Passwords.Observe = func(cost int) { costs = append(costs, cost) }
		assert.Equal(t, generic401, login(id, secret).Body, id)
		assert.Equal(t, []int{4}, costs, id)
	}
}
