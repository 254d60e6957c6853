package serviceuser

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/gophercloud/gophercloud/v2"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestCredentialsDoNotFollowRedirects(t *testing.T) {
	t.Parallel()
	other := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		assert.NotContains(t, fmt.Sprint(r.Header, string(body)), "s3cret")
	}))
	defer other.Close()
	service := httptest.NewServer(http.RedirectHandler(other.URL, http.StatusTemporaryRedirect))
	defer service.Close()

	account := Account{AuthURL: service.URL + "/v3", Username: "u", Password: "s3cret", Project: "p"}
	_, err := NewSession(account, nil, "test").Provider(t.Context())
	require.ErrorContains(t, err, "refused a redirect to another server")
	_, err = WithToken("s3cret", nil).Request(t.Context(), http.MethodGet, service.URL, &gophercloud.RequestOpts{})
	require.NoError(t, err, "a download may come from elsewhere")
}
