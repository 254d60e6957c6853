package neutron

import (
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
)

func TestDescribeVhostUser(t *testing.T) {
	t.Parallel()
	var p Port
	require.NoError(t, json.Unmarshal([]byte(`{"binding:vif_type": "vhostuser", "binding:vif_details": {
		"vhostuser_socket": "/run/vhu1", "vhostuser_mode": "server", "vhostuser_ovs_plug": true}}`), &p))
	require.Equal(t, networks.VIF{Type: "vhostuser", Bridge: "br-int", Socket: "/run/vhu1", Server: true,
		PlugOVS: true}, (&surroundings{}).describe(&p).VIF)
}
