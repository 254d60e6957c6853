package msgpack

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"
)

// Package rpc relies on this: it reuses the input buffer as soon as Decode returns.
func TestDecodedValuesDoNotReferToTheData(t *testing.T) {
	t.Parallel()
	type value struct {
		Data  []byte
		Text  string
		Parts map[string][]byte
	}
	want := value{bytes.Repeat([]byte{1}, 1000), "text", map[string][]byte{"key": {2}}}
	for _, decode := range []func([]byte, any) error{Decode, libraryDecode} {
		data, err := Encode(&want)
		require.NoError(t, err)
		var got value
		require.NoError(t, decode(data, &got))
		clear(data)
		require.Equal(t, want, got)
	}
}
