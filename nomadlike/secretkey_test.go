package nomadlike

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestSecretKey(t *testing.T) {
	t.Parallel()
	key := SecretKey("one")
	sealed := key.Seal("op", "a long s3cret")
	require.NotContains(t, string(sealed), "a long s3cret")
	got, err := key.Open("op", sealed)
	require.NoError(t, err)
	require.Equal(t, "a long s3cret", got)

	_, err = SecretKey(nil).Open("op", sealed)
	require.Error(t, err, "another key")
	_, err = key.Open("other", sealed)
	require.Error(t, err, "another operation")
	_, err = key.Open("op", sealed[:3])
	require.Error(t, err, "cut off")
	require.Nil(t, key.Seal("op", ""))
}
