package identities_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm/fsmtest"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

func TestDomainConfigWrite(t *testing.T) {
	t.Parallel()
	m := fsmtest.New()
	stored := func() *identities.DomainConfig { return identities.GetDomainConfig(m.Store.Snapshot(), "d") }
	write := func(index uint64, options ...identities.DomainOption) error {
		return fsmtest.Propose(m, identities.DomainConfigWrite, &identities.DomainConfigWriteRequest{
			Config: identities.DomainConfig{DomainID: "d", Options: options}, Index: index})
	}
	url := identities.DomainOption{Group: "ldap", Name: "url", Value: []byte(`"ldap://a"`)}
	password := identities.DomainOption{Group: "ldap", Name: "password"}

	require.True(t, structs.IsKind(write(0, url), structs.KindNotFound))
	require.NoError(t, fsmtest.Propose(m, identities.DomainWrite, &identities.DomainWriteRequest{
		Domain: identities.Domain{ID: "d", Name: "d"}}))
	require.NoError(t, write(0, url))
	require.True(t, structs.IsChanged(write(0, password)))
	first := stored().ModifyIndex
	require.NoError(t, write(first, url, password))
	require.Equal(t, []identities.DomainOption{url, password}, stored().Options)
	require.True(t, structs.IsChanged(write(first)))
	require.NoError(t, write(stored().ModifyIndex))
	require.Nil(t, stored())

	require.NoError(t, write(0, url))
	require.NoError(t, fsmtest.Propose(m, identities.DomainDelete, &identities.DomainDeleteRequest{ID: "d"}))
	require.Nil(t, stored(), "the configuration is deleted with its domain")
	require.Equal(t, m.Bytes(t), m.Replay(t))
}
