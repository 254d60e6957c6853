package command

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

func TestPingAndResetNetwork(t *testing.T) {
	c := newNetworkCloud(t)
	do(t, "network create -cidr 10.1.0.0/24 web")
	do(t, "instance run -flavor 1 -image disk one")
	var asked *networks.HostPortsRequest
	c.core.HostCalls.Ports = func(r *networks.HostPortsRequest) ([]structs.PortID, error) {
		asked = r
		return []structs.PortID{r.Ports[0].ID}, nil
	}
	require.Regexp(t, `one +yes`, do(t, "instance ping"))
	require.Regexp(t, `^10\.1\.0\.`, asked.Ports[0].Addresses[0].String())
	require.Contains(t, do(t, "instance ping -json one"), `"alive": true`)
	asked = nil
	require.Contains(t, run(t, "instance", "reset-network", "one").err, "Reset: ")
	require.Len(t, asked.Ports, 1)

	c.core.HostCalls.Ports = func(*networks.HostPortsRequest) ([]structs.PortID, error) {
		return nil, structs.Errorf(structs.KindConflict, "no bridge")
	}
	require.Regexp(t, `[0-9a-f-]{36} +one +no +`+string(c.admin.Projects[0].ID)+` +its host does not answer`,
		do(t, "instance ping -all-projects"))
	require.Contains(t, refused(t, "instance reset-network one"), "no bridge")
	require.Equal(t, 2, run(t, "instance", "ping", "-all-projects", "one").code)
}
