package cloud

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestMessagesOfEveryService(t *testing.T) {
	t.Parallel()
	for body, want := range map[string]string{
		`{"badRequest": {"code": 400, "message": "m"}}`:                     "m",
		`{"error": {"code": 400, "title": "t", "message": "m"}}`:            "m",
		`{"code": 400, "title": "t", "message": "m"}`:                       "m",
		`{"code": "400 t", "title": "t", "message": "m<br /><br />\n\n\n"}`: "m",
		`{"faultcode": "Client", "faultstring": "m", "debuginfo": null}`:    "m",
		`<html>`: "", `{}`: "", `[]`: "",
	} {
		require.Equal(t, want, messageIn([]byte(body)))
	}
	require.Contains(t, messageIn([]byte(`{"receipt": {"methods": ["password"]}}`)), "second factor")
}
