package networks

import "github.com/kilonova-cloud/kilonova/nomadlike/structs"

// PortWiringRequest is the message of Client.PortWiring: it asks a host how it has connected a
// port.
type PortWiringRequest struct {
	HostID structs.HostID `codec:"h"`
	PortID structs.PortID `codec:"p"`
}

// PortWiring is how a host has connected a port.
type PortWiring struct {
	// Simulated is set by hosts of the fake driver, which connect ports to nothing. The other
	// fields are empty then.
	Simulated bool `codec:"sim,omitempty"`
	// Known is set if the host has received the port from the servers. The other fields are empty
	// if it has not.
	Known      bool   `codec:"k,omitempty"`
	Generation uint64 `codec:"g,omitempty"` // of the binding that the host has connected
	Device     string `codec:"d,omitempty"` // tap device of the instance
	Bridge     string `codec:"b,omitempty"` // of the network
	MTU        int    `codec:"mtu,omitempty"`
	// Failed says why the port is not connected; "" if it is.
	Failed   string `codec:"f,omitempty"`
	Detached bool   `codec:"det,omitempty"` // no guest uses the device
	// Incomplete says which services or routers of the port's network the host could not build.
	Incomplete string `codec:"inc,omitempty"`
	// Listeners has the traffic of a balancer's port, by the ids of its listeners.
	Listeners map[string]ListenerStats `codec:"lb,omitempty"`
}
