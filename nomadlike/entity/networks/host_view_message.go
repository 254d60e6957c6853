package networks

import (
	"net/netip"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs/msgpack"
)

// ViewMessage is a HostViewChange as a server sends it, and has the same encoding. A port concerns
// every host of its network, so messages share the encoded ports and edits.
type ViewMessage struct {
	Index    uint64           `codec:"i"`
	Networks []networkMessage `codec:"n,omitempty"`
	Groups   []HostGroup      `codec:"g,omitempty"`
	Routers  []HostRouter     `codec:"r,omitempty"`

	RemovedNetworks []structs.NetworkID       `codec:"xn,omitempty"`
	RemovedGroups   []structs.SecurityGroupID `codec:"xg,omitempty"`
	RemovedRouters  []structs.RouterID        `codec:"xr,omitempty"`

	NetworkEdits []msgpack.Raw `codec:"en,omitempty"`
	GroupEdits   []msgpack.Raw `codec:"eg,omitempty"`
}

// networkMessage is a HostNetwork with encoded remote ports.
type networkMessage struct {
	HostNetwork
	Remote []msgpack.Raw `codec:"rp,omitempty"`
}

// networkEditMessage is a NetworkEdit with encoded remote ports.
type networkEditMessage struct {
	ID     structs.NetworkID `codec:"id"`
	Ports  Edit[HostPort]    `codec:"p"`
	Remote Edit[msgpack.Raw] `codec:"r"`
	Peers  Edit[netip.Addr]  `codec:"h"`
}

// Empty reports whether the message changes nothing but the index.
func (m *ViewMessage) Empty() bool {
	return len(m.Networks)+len(m.Groups)+len(m.Routers)+len(m.NetworkEdits)+len(m.GroupEdits)+
		len(m.RemovedNetworks)+len(m.RemovedGroups)+len(m.RemovedRouters) == 0
}

// Size estimates the memory that the message and its encoding need, in bytes.
func (m *ViewMessage) Size() (bytes int) {
	const perPort, perAddress, perRule = 150, 40, 250
	for i := range m.Networks {
		n := &m.Networks[i]
		bytes += perPort*(len(n.Ports)+len(n.Remote)) + perAddress*len(n.Peers)
	}
	for i := range m.Groups {
		bytes += perAddress*len(m.Groups[i].Members) + perRule*len(m.Groups[i].Rules)
	}
	for i := range m.Routers {
		bytes += perPort * (1 + len(m.Routers[i].Interfaces) + len(m.Routers[i].FloatingIPs))
	}
	for _, edits := range [][]msgpack.Raw{m.NetworkEdits, m.GroupEdits} {
		for _, e := range edits {
			bytes += 2 * len(e)
		}
	}
	return bytes
}

// encodePart encodes a part of a view. None of their types can fail.
func encodePart(v any) msgpack.Raw {
	encoded, _ := structs.Encode(v)
	return encoded
}
