package authority_test

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/clock"
	"github.com/kilonova-cloud/kilonova/nomadlike/coretest"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/authorities"
	"github.com/kilonova-cloud/kilonova/server/authority"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

func TestWrongClockForgetsNoCertificate(t *testing.T) {
	t.Parallel()
	core, step := coretest.New(), time.Duration(0)
	core.Guard = clock.New(func() time.Time { return time.Now().Add(step) }, "")
	member := policy.Caller{Authenticated: true, UserID: "u", ProjectID: "p", Roles: []string{"member", "reader"}}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	require.NoError(t, err)
	issueAndCount := func() int {
		request := authority.Request{Name: "laptop", PublicKey: key.Public()}
		_, _, err := authority.Issue(t.Context(), core, member, request)
		require.NoError(t, err)
		return len(slices.Collect(authorities.Certificates(core.Stale(), "p")))
	}
	require.Equal(t, 1, issueAndCount())
	step = 400 * 24 * time.Hour
	require.Equal(t, 2, issueAndCount())
	core.Guard.Accept()
	require.Equal(t, 2, issueAndCount(), "the first one has expired")
}
