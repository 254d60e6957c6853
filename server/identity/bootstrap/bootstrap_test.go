package bootstrap_test

import (
	"context"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/identity"
	"github.com/kilonova-cloud/kilonova/server/identity/api/apitest"
	"github.com/kilonova-cloud/kilonova/server/identity/bootstrap"
)

func TestBootstrap(t *testing.T) {
	t.Parallel()
	c := apitest.New(t, identity.Options{})
	req, err := bootstrap.Request(bootstrap.Options{AdminPassword: "x", BcryptCost: 4})
	require.NoError(t, err)
	_, err = identities.IdentityUpsert.Propose(context.Background(), c.Core, req)
	assert.Equal(t, structs.KindConflict, structs.KindOf(err), "a second bootstrap must fail")
	assert.Len(t, req.Users, 1)
	_, err = bootstrap.Request(bootstrap.Options{})
	assert.Error(t, err)
	_, err = bootstrap.Request(bootstrap.Options{AdminPassword: strings.Repeat("p", identity.MaxPassword+1),
		BcryptCost: 4})
	require.Error(t, err)
	assert.NotContains(t, err.Error(), "ppp")

	st := c.Core.Stale()
	names := func(roles []*identities.Role) (out []string) {
		for _, x := range roles {
			out = append(out, x.Name)
		}
		return out
	}
	all := []string{"admin", "manager", "member", "reader"}
	assert.Equal(t, all, names(identity.OnProject(st, c.Admin.ID, identities.GetProject(st, c.Admin.DefaultProjectID))))
	assert.Equal(t, all, names(identity.OnSystem(st, c.Admin.ID)), "as keystone-manage bootstrap grants it")
	assert.Empty(t, identity.OnSystem(st, c.Demo.ID))
}
