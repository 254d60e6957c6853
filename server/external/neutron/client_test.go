package neutron

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestEndpointMayHaveTheVersion(t *testing.T) {
	t.Parallel()
	for _, endpoint := range []string{"http://n/network", "http://n/network/v2.0", "http://n/network/v2.0/"} {
		require.Equal(t, "http://n/network", New(Config{Endpoint: endpoint}).cfg.Endpoint)
	}
}
