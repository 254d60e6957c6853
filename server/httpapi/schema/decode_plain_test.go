package schema

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

const plainBody = ` {"a": {"b": [0, -1.50, true, false, null, "ä 1e5", [], {}], "c": ""}} `

// requireSameValue checks that decodePlain either declines a text or decodes it like decodeJSON.
func requireSameValue(t *testing.T, text []byte) {
	got, ok := decodePlain(text)
	if !ok {
		return
	}
	decodePlain([]byte(plainBody)) // reuses the parser
	want, err := decodeJSON(text)
	require.NoError(t, err, "%q", text)
	require.Equal(t, want, got, "%q", text)
	require.Equal(t, keysIn(text), keysOf(got), "%q repeats a key", text)
}

func TestDecodePlainWithEveryByteChanged(t *testing.T) {
	t.Parallel()
	_, ok := decodePlain([]byte(plainBody))
	require.True(t, ok)
	for i := range len(plainBody) {
		requireSameValue(t, []byte(plainBody[:i]+plainBody[i+1:]))
		for b := range 256 {
			text := []byte(plainBody)
			text[i] = byte(b)
			requireSameValue(t, text)
		}
	}
}

func FuzzDecodePlain(f *testing.F) {
	for _, text := range []string{plainBody, "", "NaN", "-inf", "1e999", `"\ud800"`, `{"a": 1, "\u0061": 2}`,
		strings.Repeat("[", 400) + strings.Repeat("]", 400)} {
		f.Add([]byte(text))
	}
	f.Fuzz(requireSameValue)
}

// Anyone can send such a body to the Identity API. The test is not parallel, because it counts allocations.
func TestDecodePlainDeclinesCheaply(t *testing.T) {
	for _, text := range []string{strings.Repeat("[", 299) + "t", strings.Repeat("[", 301) + strings.Repeat("]", 301)} {
		require.Less(t, testing.AllocsPerRun(10, func() { decodePlain([]byte(text)) }), 50.0)
	}
}
