package compute_test

import (
	"fmt"
	"slices"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

func TestBootCreatesANetwork(t *testing.T) {
	t.Parallel()
	for _, routed := range []bool{false, true} {
		c := newNetworkCloud(t)
		c.version = "2.37"
		c.network("admin", "ext", "10.0.0.0/24", fmt.Sprint(`, "router:external": true, "is_default": `, routed))
		bob := structs.ProjectID(c.projectOf("bob"))
		c.boot("bob", "vm", 400, `"networks": "auto", "security_groups": [{"name": "nothing"}]`)
		require.Empty(t, slices.Collect(networks.ProjectNetworks(c.Core.Stale(), bob)))
		var wg sync.WaitGroup
		for range 4 {
			wg.Go(func() {
				c.call(`bob POST /servers 202 {"server": {"name": "vm", "flavorRef": "1", "networks": "auto",
					"imageRef": "` + string(spec.ImageID) + `"}}`)
			})
		}
		wg.Wait()
		rd := c.Core.Stale()
		require.Len(t, slices.Collect(networks.ProjectNetworks(rd, bob)), 1)
		members := slices.Collect(networks.GroupPorts(rd, networks.DefaultGroupID(bob)))
		require.Len(t, members, 4)
		cidr := networks.GetSubnet(rd, members[0].FixedIPs[0].SubnetID).CIDR.String()
		routers := slices.Collect(networks.ProjectRouters(rd, bob))
		if !routed {
			require.Empty(t, routers)
			require.Equal(t, "10.0.0.0/20", cidr)
			continue
		}
		require.Len(t, routers, 1)
		require.Equal(t, "172.16.0.0/20", cidr)
		c.call(`bob POST /v2.0/floatingips 201 {"floatingip": {"floating_network_id": "<ext>", "port_id": "` +
			string(members[0].ID) + `"}}`)
	}
}
