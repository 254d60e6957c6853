package token

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

var errAuthorityDown = structs.Errorf(structs.KindUnavailable, "the authoritative region does not answer")

type fakeCopy struct {
	catchUp  func() error
	outdated error
}

func (c fakeCopy) CatchUp(context.Context) error { return c.catchUp() }

func (c fakeCopy) Outdated() error { return c.outdated }

func TestTokenThatIsNewerThanTheCopy(t *testing.T) {
	t.Parallel()
	w, original := newWorld(t), newWorld(t)
	text := original.issue(w.demo)
	w.auth.Copy = fakeCopy{catchUp: func() error { return errAuthorityDown }}
	_, err := w.auth.Verify(text)
	require.ErrorIs(t, err, errAuthorityDown, "its key is unknown")
	_, _, err = w.auth.AccessKey("unknown")
	require.ErrorIs(t, err, errAuthorityDown)
	_, err = w.auth.Verify(w.issue(identities.User{ID: "unknown"}))
	require.ErrorIs(t, err, errInvalid, "its key is known")

	w.auth.Copy = fakeCopy{catchUp: func() error { return nil }}
	_, err = w.auth.Verify(text)
	require.ErrorIs(t, err, errInvalid)
	_, _, err = w.auth.AccessKey("unknown")
	require.Equal(t, structs.KindNotFound, structs.KindOf(err))

	w.auth.Copy = fakeCopy{catchUp: func() error {
		w.addKey(*TokenKeys(original.core.Stale())[0])
		return nil
	}}
	_, err = w.auth.Verify(text)
	require.NoError(t, err)
}

func TestOutdatedCopyServesOnlyAdministrators(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	demo := w.issue(w.demo)
	_, err := w.auth.Verify(demo) // it is in the cache afterwards
	require.NoError(t, err)
	w.auth.Copy = fakeCopy{outdated: errAuthorityDown}
	_, err = w.auth.Verify(demo)
	require.ErrorIs(t, err, errAuthorityDown)
	_, err = w.auth.Verify(w.issue(w.admin))
	require.NoError(t, err)
}
