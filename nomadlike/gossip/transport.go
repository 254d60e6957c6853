package gossip

import (
	"errors"
	"net"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"
)

// An encrypted message begins with a version, which is not authenticated.
// memberlist removes padding from messages of version 0, and panics if there is none. So everyone who
// has seen a packet could end all agents without the key. Agents send only version 1.
const (
	paddedVersion = 0
	// streamVersionAt is the offset of the version in a stream, after the type and the length.
	streamVersionAt = 5
)

// transport keeps messages from memberlist and Serf that agents never send, and that do harm there.
type transport struct {
	*memberlist.NetTransport
	config    *memberlist.Config
	encrypted bool
	packets   chan *memberlist.Packet
	streams   chan net.Conn

	start, stop       sync.Once
	stopping, stopped chan struct{}
	wg                sync.WaitGroup
}

// listen opens the ports of c, and becomes its transport.
func listen(c *memberlist.Config) (*transport, error) {
	nc := &memberlist.NetTransportConfig{BindAddrs: []string{c.BindAddr}, BindPort: c.BindPort, Logger: c.Logger}
	inner, err := memberlist.NewNetTransport(nc)
	for i := 0; err != nil && c.BindPort == 0 && i < 10; i++ { // a free TCP port may be taken for UDP
		inner, err = memberlist.NewNetTransport(nc)
	}
	if err != nil {
		return nil, err
	}
	if c.BindPort == 0 {
		c.BindPort, c.AdvertisePort = inner.GetAutoBindPort(), inner.GetAutoBindPort()
	}
	t := &transport{NetTransport: inner, config: c, encrypted: c.Keyring != nil,
		packets: make(chan *memberlist.Packet), streams: make(chan net.Conn),
		stopping: make(chan struct{}), stopped: make(chan struct{})}
	t.wg.Go(t.passPackets)
	t.wg.Go(t.passStreams)
	c.Transport = t
	return t, nil
}

func (t *transport) PacketCh() <-chan *memberlist.Packet { return t.packets }

func (t *transport) StreamCh() <-chan net.Conn { return t.streams }

func (t *transport) passPackets() {
	for {
		select {
		case p := <-t.NetTransport.PacketCh():
			if len(p.Buf) == 0 || t.encrypted && p.Buf[0] == paddedVersion {
				continue
			}
			select {
			case t.packets <- p:
			case <-t.stopping:
			}
		case <-t.stopped:
			return
		}
	}
}

func (t *transport) passStreams() {
	for {
		select {
		case conn := <-t.NetTransport.StreamCh():
			select {
			case t.streams <- t.checked(conn):
			case <-t.stopping:
				_ = conn.Close()
			}
		case <-t.stopped:
			return
		}
	}
}

func (t *transport) DialAddressTimeout(a memberlist.Address, timeout time.Duration) (net.Conn, error) {
	conn, err := t.NetTransport.DialAddressTimeout(a, timeout)
	if err != nil {
		return nil, err
	}
	return t.checked(conn), nil
}

// Shutdown discards messages until the listeners have ended, because they block on their channels.
func (t *transport) Shutdown() (err error) {
	t.stop.Do(func() {
		close(t.stopping)
		err = t.NetTransport.Shutdown()
		close(t.stopped)
		t.wg.Wait()
	})
	return err
}

// FinalAdvertiseAddr also installs membershipOnly. Serf has no option for that, and the first call is
// the only moment at which Serf has set its delegate and memberlist does not use it yet.
func (t *transport) FinalAdvertiseAddr(ip string, port int) (net.IP, int, error) {
	t.start.Do(func() { t.config.Delegate = membershipOnly{t.config.Delegate} })
	return t.NetTransport.FinalAdvertiseAddr(ip, port)
}

func (t *transport) checked(conn net.Conn) net.Conn {
	if !t.encrypted {
		return conn
	}
	return &checkedConn{Conn: conn}
}

// checkedConn refuses paddedVersion. A stream has one message in each direction.
type checkedConn struct {
	net.Conn
	offset int
}

func (c *checkedConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if i := streamVersionAt - c.offset; 0 <= i && i < n && b[i] == paddedVersion {
		_ = c.Close()
		return 0, errors.New("invalid encryption version 0 (want 1)")
	}
	c.offset += n
	return n, err
}

// The first byte of a Serf message is its type.
const serfLeave, serfJoin = 0, 1

// membershipOnly drops Serf's queries, events and relayed messages. With queries, every member could
// read and replace the keys of all others.
type membershipOnly struct{ memberlist.Delegate }

func (d membershipOnly) NotifyMsg(msg []byte) {
	if len(msg) > 0 && (msg[0] == serfLeave || msg[0] == serfJoin) {
		d.Delegate.NotifyMsg(msg)
	}
}
