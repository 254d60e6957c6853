package redirect

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestCheck(t *testing.T) {
	t.Parallel()
	const kept, stripped, refused = "kept", "stripped", "refused"
	for chain, want := range map[string]string{
		"POST https://a/x https://A:443/y":      kept,
		"POST http://a https://a":               kept,
		"GET https://a https://b":               stripped,
		"GET https://a https://sub.a":           stripped,
		"HEAD https://a https://a:8443":         stripped,
		"GET https://a https://b https://a":     stripped,
		"GET https://a https://b https://b":     stripped,
		"POST https://a https://b":              refused,
		"DELETE http://a http://a:81":           refused,
		"GET https://a http://a":                refused,
		"GET" + strings.Repeat(" http://a", 11): refused,
	} {
		words := strings.Fields(chain)
		var via []*http.Request
		for _, address := range words[1:] {
			via = append(via, httptest.NewRequest(words[0], address, nil))
		}
		next := via[len(via)-1]
		next.Header = http.Header{"X-Auth-Token": {"t"}, "Authorization": {"a"}, "Referer": {"r"}, "Range": {"1-"}}
		err := Check(next, via[:len(via)-1])
		require.Equal(t, want == refused, err != nil, chain)
		switch want {
		case kept:
			require.Len(t, next.Header, 4, chain)
		case stripped:
			require.Equal(t, http.Header{"Range": {"1-"}}, next.Header, chain)
		}
	}
}
