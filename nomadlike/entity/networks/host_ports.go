package networks

import (
	"net/netip"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// HostPortsRequest is the message of Client.PingPorts and Client.ReplugPorts.
type HostPortsRequest struct {
	HostID structs.HostID  `codec:"h"`
	Ports  []PortAddresses `codec:"p"`
	// InstanceID is the guest whose links Client.ReplugPorts resets.
	InstanceID structs.InstanceID `codec:"i,omitempty"`
}

// PortAddresses is a port with its fixed IPs.
type PortAddresses struct {
	ID        structs.PortID `codec:"id"`
	Addresses []netip.Addr   `codec:"a,omitempty"`
}

// PingResponse is the answer of Client.PingPorts.
type PingResponse struct {
	Alive []structs.PortID `codec:"a,omitempty"` // whose guests have answered
}
