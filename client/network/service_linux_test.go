package network

import (
	"fmt"
	"net"
	"net/netip"
	"sync"
	"testing"
	"uuid"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// services listens at the metadata and DHCP ports of every network of a host, and sends what
// arrives to requests.
type services struct {
	requests chan request
	mu       sync.Mutex
	open     map[structs.NetworkID][]interface{ Close() error }
	done     sync.WaitGroup
}

type request struct {
	network structs.NetworkID
	from    netip.Addr
	text    string
}

func (s *services) Update(namespace, _ string, n *networks.HostNetwork, _ []networks.HostRouter) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.open[n.ID] != nil {
		return nil
	}
	in, err := openSpace(namespace)
	if err != nil {
		return err
	}
	defer in.close()
	return in.inside(func() error {
		web, err := net.Listen("tcp", ":80")
		if err != nil {
			return err
		}
		dhcp, err := net.ListenPacket("udp4", ":67")
		if err != nil {
			return err
		}
		s.open[n.ID] = []interface{ Close() error }{web, dhcp}
		s.done.Go(func() { s.answer(n.ID, web) })
		s.done.Go(func() { s.receive(n.ID, dhcp) })
		return nil
	})
}

func (s *services) answer(id structs.NetworkID, l net.Listener) {
	for {
		c, err := l.Accept()
		if err != nil {
			return
		}
		s.requests <- request{id, c.RemoteAddr().(*net.TCPAddr).AddrPort().Addr().Unmap(), "metadata"}
		_ = c.Close()
	}
}

func (s *services) receive(id structs.NetworkID, c net.PacketConn) {
	data := make([]byte, 1500)
	for {
		n, _, err := c.ReadFrom(data)
		if err != nil {
			return
		}
		s.requests <- request{id, netip.Addr{}, string(data[:n])}
	}
}

func (s *services) Remove(id structs.NetworkID) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range s.open[id] {
		if err := c.Close(); err != nil {
			return fmt.Errorf("close: %w", err)
		}
	}
	delete(s.open, id)
	return nil
}

// TestServices checks that requests for metadata and addresses reach the services of the network on
// the instance's own host, with and without a router.
func TestServices(t *testing.T) {
	t.Parallel()
	l := newLab(t, 2)
	served := map[*labHost]*services{}
	for _, h := range l.hosts {
		s := &services{requests: make(chan request, 100), open: map[structs.NetworkID][]interface{ Close() error }{}}
		h.agent.Close()
		h.cfg.Services = s
		h.start()
		served[h] = s
	}
	red, blue := l.network(networks.Network{}, "10.0.1.0/24"), l.network(networks.Network{}, "10.0.2.0/24")
	l.router("", red)
	for _, n := range []structs.NetworkID{red, blue} {
		ports := []*networks.Port{l.port(l.hosts[0], n, nil), l.port(l.hosts[1], n, nil)}
		l.apply()
		for i, h := range l.hosts {
			g, s := h.boot(ports[i]), served[h]
			if n == blue { // without a router, DHCP gives a route
				g.route(metadataIPv4, networks.GetPort(l.read(), networks.ServicePortID(n)).FixedIPs[0].Address)
			}
			g.connect(l, metadataIPv4, 80)
			require.Equal(t, request{n, g.address, "metadata"}, <-s.requests)

			token := uuid.NewV4().String()
			discover := datagram(netip.IPv4Unspecified(), netip.MustParseAddr("255.255.255.255"), 68, 67, []byte(token))
			g.send((&frame{"ff:ff:ff:ff:ff:ff", ports[i].MAC, etherIPv4, discover}).bytes())
			require.Equal(t, request{n, netip.Addr{}, token}, <-s.requests)
		}
	}
	for _, s := range served {
		require.Empty(t, s.requests, "requests stay on their host")
	}
	require.NoError(t, l.hosts[0].agent.Apply(&networks.HostView{}))
	require.Empty(t, served[l.hosts[0]].open)
	served[l.hosts[0]].done.Wait()
}
