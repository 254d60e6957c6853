package gossip

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"log"
	"net"
	"sync"
	"time"

	"github.com/hashicorp/go-msgpack/v2/codec"
	"github.com/hashicorp/memberlist"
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

// openPorts listens for TCP and UDP. Port 0 is any free one.
func openPorts(host string, port int, logger *log.Logger) (*memberlist.NetTransport, error) {
	nc := &memberlist.NetTransportConfig{BindAddrs: []string{host}, BindPort: port, Logger: logger}
	t, err := memberlist.NewNetTransport(nc)
	for i := 0; err != nil && port == 0 && i < 10; i++ { // a free TCP port may be taken for UDP
		t, err = memberlist.NewNetTransport(nc)
	}
	return t, err
}

// listen opens the ports of c, and becomes its transport.
func listen(c *memberlist.Config) (*transport, error) {
	inner, err := openPorts(c.BindAddr, c.BindPort, c.Logger)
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
			if t.encrypted && !validPacket(decrypt(t.config.Keyring.GetKeys(), p.Buf, nil)) {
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
	return &checkedConn{Conn: conn, keys: t.config.Keyring}
}

// checkedConn receives a whole message before it returns a part. A stream has one in each direction.
type checkedConn struct {
	net.Conn
	keys    *memberlist.Keyring
	message io.Reader
}

func (c *checkedConn) Read(b []byte) (n int, err error) {
	if c.message == nil {
		if c.message, err = c.receive(); err != nil {
			_ = c.Close()
			return 0, err
		}
	}
	return c.message.Read(b)
}

var errMessage = errors.New("the message is invalid, or not encrypted with a gossip key of this agent")

// readEncrypted reads the message of a TCP connection without decrypting it.
func readEncrypted(conn net.Conn) (header, body []byte, err error) {
	header = make([]byte, 5) // the type and the length
	if _, err := io.ReadFull(conn, header); err != nil {
		return nil, nil, err
	}
	size := int64(binary.BigEndian.Uint32(header[1:]))
	if header[0] != encryptedType || size > maxStreamBytes {
		return nil, nil, errMessage
	}
	body, err = io.ReadAll(io.LimitReader(conn, size))
	return header, body, err
}

func (c *checkedConn) receive() (io.Reader, error) {
	header, body, err := readEncrypted(c.Conn)
	if err != nil {
		return nil, err
	}
	plain := decrypt(c.keys.GetKeys(), body, header)
	if plain == nil { // pass on harmless bytes, so that memberlist tells the sender about the wrong key
		body = bytes.Repeat([]byte{1}, len(body))
	} else if !validStream(plain) {
		return nil, errMessage
	}
	return bytes.NewReader(append(header, body...)), nil
}

// The first byte of a Serf message is its type.
const serfLeave, serfJoin, serfState = 0, 1, 2

// membershipOnly drops Serf's queries, events and relayed messages. With queries, every member could
// read and replace the keys of all others.
type membershipOnly struct{ memberlist.Delegate }

func (d membershipOnly) NotifyMsg(msg []byte) {
	if len(msg) > 0 && (msg[0] == serfLeave || msg[0] == serfJoin) {
		d.Delegate.NotifyMsg(msg)
	}
}

// MergeRemoteState drops the events in another member's state. Serf would keep them and pass them on
// indefinitely. Joins fail once an agent's state is larger than maxStreamBytes.
func (d membershipOnly) MergeRemoteState(msg []byte, join bool) {
	var members serfMembers
	body, ok := bytes.CutPrefix(msg, []byte{serfState})
	out := bytes.NewBuffer([]byte{serfState})
	if ok && decodeMap(bytes.NewReader(body), &members) && codec.NewEncoder(out, &wireFormat).Encode(&members) == nil {
		d.Delegate.MergeRemoteState(out.Bytes(), join)
	}
}
