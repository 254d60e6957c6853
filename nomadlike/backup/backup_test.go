package backup

import (
	"bytes"
	"crypto/sha256"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/state"
)

func TestPassphrase(t *testing.T) {
	t.Parallel()
	const passphrase = "a long passphrase"
	r, keys := state.NewStore().Snapshot(), map[string][]byte{"root-key": []byte("the secret")}
	_, err := Create(r, keys, "short", "v1", time.Now())
	require.ErrorContains(t, err, "want at least 12")
	data, err := Create(r, keys, passphrase, "v1", time.Now())
	require.NoError(t, err)
	require.NotContains(t, string(data), "the secret")
	require.NotContains(t, string(data), "token_keys")

	f, err := Parse(data)
	require.NoError(t, err)
	_, err = f.Open("another passphrase")
	require.ErrorContains(t, err, "wrong passphrase")
	content, err := f.Open(passphrase)
	require.NoError(t, err)
	require.Equal(t, keys, content.Keys)

	forged := bytes.Replace(data[:len(data)-sha256.Size], []byte("v1"), []byte("v2"), 1)
	sum := sha256.Sum256(forged)
	f, err = Parse(append(forged, sum[:]...))
	require.NoError(t, err)
	_, err = f.Open(passphrase)
	require.Error(t, err, "the passphrase also protects the description")
}

func TestStateThatCannotBeRestoredIsRefused(t *testing.T) {
	t.Parallel()
	r := state.NewStore().Snapshot()
	fits := limitedBuffer{limit: maxStateBytes}
	require.NoError(t, r.Persist(&fits))
	require.ErrorContains(t, r.Persist(&limitedBuffer{limit: len(fits.data) - 1}), "too large to be restored")
}
