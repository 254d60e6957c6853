package command

import (
	"io"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/gophercloud/gophercloud/v2"
	"github.com/gophercloud/gophercloud/v2/openstack/compute/v2/servers"
	"github.com/stretchr/testify/require"
)

func TestRunManyWhileTheRegionIsSilent(t *testing.T) {
	t.Parallel()
	nova := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		_, _ = io.WriteString(w, `{"reservation_id": "r-1", "servers": []}`)
	}))
	defer nova.Close()
	compute := &gophercloud.ServiceClient{ProviderClient: &gophercloud.ProviderClient{HTTPClient: *nova.Client()},
		Endpoint: nova.URL + "/"}
	s := &session{Env: Env{Out: io.Discard, Err: io.Discard}}
	require.ErrorContains(t, s.runMany(t.Context(), nil, compute, servers.CreateOpts{Name: "a"}, nil, false),
		"accepted as reservation r-1")
}
