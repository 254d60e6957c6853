package backup

import (
	"bytes"
	"crypto/sha256"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/rootkey"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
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
	fits, err := compress(r, MaxStateBytes, MaxBytes)
	require.NoError(t, err)
	_, err = compress(r, fits.Size-1, MaxBytes)
	require.ErrorContains(t, err, "too large to be restored")
	_, err = compress(r, MaxStateBytes, int64(len(fits.Data))-1)
	require.ErrorContains(t, err, "too large to be restored")
}

func TestFileOfTheFirstFormatIsRead(t *testing.T) {
	t.Parallel()
	const passphrase, line = "a long passphrase", `{"salt": "s"}`
	var snapshot bytes.Buffer
	require.NoError(t, state.NewStore().Snapshot().Persist(&snapshot))
	want := &Content{State: snapshot.Bytes(), Keys: map[string][]byte{"root-key": []byte("the secret")}}
	content, err := structs.Encode(want)
	require.NoError(t, err)
	data := rootkey.Encrypt([]byte(firstMagic+line+"\n"), (&Info{Salt: "s"}).key(passphrase), content, []byte(line))
	sum := sha256.Sum256(data)

	f, err := Parse(append(data, sum[:]...))
	require.NoError(t, err)
	got, err := f.Open(passphrase)
	require.NoError(t, err)
	require.Equal(t, want, got)
}
