package command

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/api"
)

// slowPrune answers purges with one backup for an hour. Then the backup is gone, or has the reason failure.
type slowPrune struct {
	began   time.Time
	failure string
}

func (s slowPrune) RoundTrip(*http.Request) (*http.Response, error) {
	left := api.Inventory{Groups: []api.ResourceGroup{{Kind: "backup", Count: 1, Resources: []api.Resource{{ID: "b"}}}}}
	switch {
	case time.Since(s.began) < time.Hour:
	case s.failure == "":
		left.Groups = nil
	default:
		left.Groups[0].Resources[0].Reason = s.failure
	}
	w := httptest.NewRecorder()
	err := json.NewEncoder(w).Encode(left)
	return w.Result(), err
}

func TestPurgeWaitsForBackups(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		purge := func(failure string) error {
			client, err := api.New(api.Config{Address: "http://127.0.0.1:1",
				HTTP: &http.Client{Transport: slowPrune{time.Now(), failure}}})
			require.NoError(t, err)
			q := &request{session: &session{Env: Env{Err: io.Discard}}, connection: &connection{native: client}}
			return q.purge(t.Context(), "p", nil)
		}
		require.NoError(t, purge(""))
		require.ErrorContains(t, purge("the target is down"), "the target is down")
	})
}
