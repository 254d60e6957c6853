package uuids_test

import (
	"strings"
	"testing"
	"uuid"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/uuids"
)

// Derived ids are stored. Python's uuid.uuid5 gives the same values.
func TestDerivedIDsNeverChange(t *testing.T) {
	t.Parallel()
	require.Equal(t, "2ed6657d-e927-568b-95e1-2665a8aea6a2", uuids.Derive(uuids.DNS, "www.example.com"))
	require.Equal(t, "81cb5afc-c76f-554e-afab-8e8e3f289efd", uuids.Derive(uuids.URL, "urn:kilonova:mdev:a"))
	require.Equal(t, "48c605c1-98af-5f04-852f-b5ed29181d07", uuids.Derive(uuids.OID, "backup-policy/p/ä"))
	require.Equal(t, "0a68eb57-c88a-5f34-9e9d-27f85e68af4f", uuids.Derive(uuids.OID, ""))
	require.Equal(t, "9ced7028-3599-573c-90ef-9590f243b9b3", uuids.Derive(uuid.Nil(), "name"))
}

func TestForms(t *testing.T) {
	t.Parallel()
	const id = "f81d4fae-7dec-11d0-a765-00a0c91e6bf6"
	bare := strings.ReplaceAll(id, "-", "")
	for _, s := range []string{id, strings.ToUpper(id), bare, "{" + id + "}", "urn:uuid:" + id, "URN:UUID:" + id} {
		require.True(t, uuids.Valid(s), s)
		parsed, err := uuids.Parse(s)
		require.NoError(t, err, s)
		require.Equal(t, id, parsed.String())
	}
	for _, s := range []string{`"` + id + `"`, "/" + id + "/", "{" + id + " "} {
		require.False(t, uuids.Valid(s), s)
		parsed, err := uuids.Parse(s)
		require.NoError(t, err, s)
		require.Equal(t, id, parsed.String())
	}
	for _, s := range []string{"", id[1:], id + " ", "g" + id[1:], "{" + bare + "}", "urn:uuid:" + bare, bare + "----",
		"urn:uuid:{" + id + "}", "urn:guid:" + id} {
		require.False(t, uuids.Valid(s), s)
		_, err := uuids.Parse(s)
		require.Error(t, err, s)
	}
}
