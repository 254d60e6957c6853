//go:build e2e

package e2e

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
)

// portView is a port in the Network API.
type portView struct {
	ID     string
	Device string `json:"device_id"`
	Owner  string `json:"device_owner"`
	Host   string `json:"binding:host_id"`
	Status string
}

// addressPool is the number of addresses for ports in the network of createNetwork. One of them
// belongs to the DHCP service.
const addressPool = 120

// createNetwork creates a network for instances and returns its id.
func (f *fleet) createNetwork() string {
	f.t.Helper()
	var n struct{ Network struct{ ID string } }
	b, err := f.cloud.send(http.MethodPost, networkURL(f.cloud)+"networks", `{"network": {"name": "net"}}`)
	require.NoError(f.t, errors.Join(err, json.Unmarshal(b, &n)))
	_, err = f.cloud.send(http.MethodPost, networkURL(f.cloud)+"subnets", fmt.Sprintf(`{"subnet": {"network_id": %q,
		"ip_version": 4, "cidr": "10.1.0.0/24", "allocation_pools": [{"start": "10.1.0.101", "end": "10.1.0.%d"}]}}`,
		n.Network.ID, 100+addressPool))
	require.NoError(f.t, err)
	return n.Network.ID
}

// networkURL returns the endpoint of the Network API on the server that the client uses.
func networkURL(c *cloud) string {
	return c.compute.Endpoint[:strings.Index(c.compute.Endpoint, "/compute")] + "/network/v2.0/"
}

// portsOf returns the ports of an instance in the order of its interfaces.
func (k *killTest) portsOf(c *cloud, instance string) ([]portView, error) {
	var attached struct {
		Interfaces []struct {
			Port string `json:"port_id"`
		} `json:"interfaceAttachments"`
	}
	if err := c.get(c.compute.Endpoint+"servers/"+instance+"/os-interface", &attached); err != nil {
		return nil, err
	}
	var ports []portView
	for _, i := range attached.Interfaces {
		var p struct{ Port portView }
		if err := c.get(networkURL(c)+"ports/"+i.Port, &p); err != nil {
			return nil, err
		}
		ports = append(ports, p.Port)
	}
	return ports, nil
}

// requirePorts checks how many ports the lane's instance has; none if it was deleted.
func (k *killTest) requirePorts(c *cloud, l *lane) {
	k.t.Helper()
	var list struct{ Ports []portView }
	require.NoError(k.t, c.get(networkURL(c)+"ports?device_id="+l.id, &list))
	want := l.ports()
	if l.now().vm == "" {
		want = 0
	}
	require.Len(k.t, list.Ports, want, "ports of %s after %s", l.name, l.now().kind)
}

// portsAre compares the ports with the instances, with the interfaces of their guests, and with the
// usage of the quota.
func (k *killTest) portsAre(c *cloud, a *agent, byID map[string]instanceView) error {
	url := a.url() + "/network/v2.0/"
	var list struct{ Ports []portView }
	var quota struct{ Quota map[string]struct{ Used int } }
	if err := errors.Join(c.get(url+"ports", &list), c.get(url+"quotas/"+k.project+"/details", &quota)); err != nil {
		return err
	}
	if used := quota.Quota["port"].Used; used != len(list.Ports) {
		return fmt.Errorf("the quota counts %d ports, but there are %d", used, len(list.Ports))
	}
	interfaces := map[string][]string{} // by instance
	for _, p := range list.Ports {
		if !strings.HasPrefix(p.Owner, "compute:") {
			continue
		}
		i, exists := byID[p.Device]
		if !exists || p.Host != i.Host {
			return fmt.Errorf("port %+v of instance %+v", p, i)
		}
		interfaces[p.Device] = append(interfaces[p.Device], p.ID)
	}
	for _, a := range k.clients {
		guests, err := guestsOf(a)
		if err != nil {
			return err
		}
		for id, g := range guests {
			if byID[id].Host != a.name || byID[id].VM == instances.VMError {
				continue // a migration or an evacuation left it
			}
			var has []string
			for _, i := range g.Interfaces {
				has = append(has, i.ID)
			}
			slices.Sort(has)
			slices.Sort(interfaces[id])
			if !slices.Equal(has, interfaces[id]) {
				return fmt.Errorf("the guest of %+v has the interfaces %v, its ports are %v", byID[id], has,
					interfaces[id])
			}
		}
	}
	return nil
}

// requireAddresses checks that all addresses without a port are free, by taking them.
func (k *killTest) requireAddresses(c *cloud) {
	k.t.Helper()
	var list struct{ Ports []portView }
	require.NoError(k.t, c.get(networkURL(c)+"ports", &list))
	one := fmt.Sprintf(`{"network_id": %q}`, k.network)
	free := slices.Repeat([]string{one}, addressPool-len(list.Ports))
	_, err := c.send(http.MethodPost, networkURL(c)+"ports", `{"ports": [`+strings.Join(free, ", ")+`]}`)
	require.NoError(k.t, err, "%d ports have addresses, so %d should be free", len(list.Ports), len(free))
	_, err = c.send(http.MethodPost, networkURL(c)+"ports", `{"port": `+one+`}`)
	require.ErrorContains(k.t, err, "No more IP addresses available")
}

// requireInstancePorts checks that each of the instances has one port, and that no other instance
// has any.
func requireInstancePorts(t *testing.T, c *cloud, ids ...string) {
	t.Helper()
	var list struct{ Ports []portView }
	require.NoError(t, c.get(networkURL(c)+"ports", &list))
	var owners []string
	for _, p := range list.Ports {
		if strings.HasPrefix(p.Owner, "compute:") {
			owners = append(owners, p.Device)
		}
	}
	require.ElementsMatch(t, ids, owners)
}
