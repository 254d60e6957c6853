package fake

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"sync"
)

// Numbers of the NBD protocol.
const (
	nbdOptionReplyMagic = 0x3e889045565a9
	nbdRequestMagic     = 0x25609513
	nbdSimpleMagic      = 0x67446698
	nbdChunkMagic       = 0x668e33ef

	nbdFixedNoZeroes = 3
	nbdReadOnly      = 1 << 1
	nbdAbilities     = 1<<0 | 1<<2 | 1<<6 | 1<<8 // flags, flush, zeros, several connections

	nbdOptionGo         = 7
	nbdOptionStructured = 8
	nbdOptionSetContext = 10

	nbdReplyAck         = 1
	nbdReplyInfo        = 3
	nbdReplyContext     = 4
	nbdReplyUnsupported = 1<<31 + 1
	nbdReplyUnknown     = 1<<31 + 6

	nbdRead        = 0
	nbdWrite       = 1
	nbdClose       = 2
	nbdFlush       = 3
	nbdZero        = 6
	nbdBlockStatus = 7

	nbdChunkDone   = 1
	nbdChunkNone   = 0
	nbdChunkData   = 1
	nbdChunkStatus = 5
	nbdChunkError  = 1<<15 + 1

	nbdNotPermitted = 1
	nbdIOError      = 5
	nbdInvalid      = 22

	nbdAllocation = "base:allocation"
	nbdZeroHole   = 3
	nbdMaxOption  = 16 << 10
	nbdMaxPayload = 32 << 20
)

// nbdServer exports disks on a Unix socket. It has the part of the protocol that current clients need.
type nbdServer struct {
	socket   string
	listener net.Listener
	work     sync.WaitGroup

	mu     sync.Mutex // guards what follows
	conns  map[net.Conn]bool
	closed bool
}

func listenNBD(socket string) (*nbdServer, error) {
	listener, err := net.Listen("unix", socket)
	if err != nil {
		return nil, err
	}
	return &nbdServer{socket: socket, listener: listener, conns: map[net.Conn]bool{}}, nil
}

// serve begins to accept clients, and returns.
func (s *nbdServer) serve(exports map[string]*disk) {
	s.work.Go(func() {
		for {
			conn, err := s.listener.Accept()
			if err != nil {
				return
			}
			s.work.Go(func() { s.serveClient(conn, exports) })
		}
	})
}

func (s *nbdServer) serveClient(conn net.Conn, exports map[string]*disk) {
	defer conn.Close()
	s.mu.Lock()
	s.conns[conn] = true
	closed := s.closed
	s.mu.Unlock()
	if closed {
		return
	}
	c := &nbdClient{conn: conn}
	for err := c.negotiate(exports); err == nil; {
		err = c.answer()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.conns, conn)
}

// close disconnects all clients, without waiting for their requests.
func (s *nbdServer) close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
	_ = s.listener.Close() // it fails only the second time
	for conn := range s.conns {
		_ = conn.Close()
	}
}

func (s *nbdServer) wait() { s.work.Wait() }

// nbdClient is the state of one connection.
type nbdClient struct {
	conn       net.Conn
	disk       *disk
	structured bool
	allocation bool // the client has selected nbdAllocation
}

var errNBDProtocol = errors.New("invalid NBD message")

// pack returns numbers and byte slices in network order.
func pack(values ...any) (data []byte) {
	for _, v := range values {
		data, _ = binary.Append(data, binary.BigEndian, v) // all have a fixed size
	}
	return data
}

func (c *nbdClient) send(values ...any) error {
	_, err := c.conn.Write(pack(values...))
	return err
}

func (c *nbdClient) payload(length, limit uint32) ([]byte, error) {
	if length > limit {
		return nil, errNBDProtocol
	}
	data := make([]byte, length)
	_, err := io.ReadFull(c.conn, data)
	return data, err
}

// negotiate answers options until the client has chosen an export.
func (c *nbdClient) negotiate(exports map[string]*disk) error {
	err := c.send([]byte("NBDMAGICIHAVEOPT"), uint16(nbdFixedNoZeroes))
	if err == nil {
		_, err = c.payload(4, 4) // the client's flags
	}
	for err == nil && c.disk == nil {
		err = c.option(exports)
	}
	return err
}

func (c *nbdClient) option(exports map[string]*disk) error {
	var header struct {
		Magic          uint64
		Option, Length uint32
	}
	if err := binary.Read(c.conn, binary.BigEndian, &header); err != nil {
		return err
	}
	data, err := c.payload(header.Length, nbdMaxOption)
	if err != nil {
		return err
	}
	reply := func(kind uint32, values ...any) []byte {
		body := pack(values...)
		return pack(uint64(nbdOptionReplyMagic), header.Option, kind, uint32(len(body)), body)
	}
	switch header.Option {
	case nbdOptionStructured:
		c.structured = true
		return c.send(reply(nbdReplyAck))
	case nbdOptionSetContext:
		c.allocation = c.structured && bytes.Contains(data, []byte(nbdAllocation))
		if !c.allocation {
			return c.send(reply(nbdReplyAck))
		}
		return c.send(reply(nbdReplyContext, uint32(0), []byte(nbdAllocation)), reply(nbdReplyAck))
	case nbdOptionGo:
		if len(data) < 4 || binary.BigEndian.Uint32(data) > uint32(len(data)-4) {
			return errNBDProtocol
		}
		c.disk = exports[string(data[4:][:binary.BigEndian.Uint32(data)])]
		if c.disk == nil {
			return c.send(reply(nbdReplyUnknown, []byte("no such export")))
		}
		flags := uint16(nbdAbilities)
		if c.disk.snapshot != nil {
			flags |= nbdReadOnly
		}
		return c.send(reply(nbdReplyInfo, uint16(0), c.disk.size, flags), reply(nbdReplyAck))
	}
	return c.send(reply(nbdReplyUnsupported))
}

// answer serves one request. An error ends the connection.
func (c *nbdClient) answer() error {
	var r struct {
		Magic          uint32
		Flags, Command uint16
		Cookie, Offset int64
		Length         uint32
	}
	err := binary.Read(c.conn, binary.BigEndian, &r)
	if err != nil || r.Magic != nbdRequestMagic || r.Command == nbdClose {
		return io.EOF
	}
	var data []byte
	if r.Command == nbdWrite {
		if data, err = c.payload(r.Length, nbdMaxPayload); err != nil {
			return err
		}
	}
	length, writes := int64(r.Length), r.Command == nbdWrite || r.Command == nbdZero
	switch {
	case r.Command == nbdFlush: // each write is in the journal already
		return c.finish(r.Cookie, 0)
	case r.Offset < 0 || length == 0 || r.Offset > c.disk.size-length:
	case writes && c.disk.snapshot != nil:
		return c.finish(r.Cookie, nbdNotPermitted)
	case writes:
		if err := c.disk.write(data, r.Offset, length); err != nil {
			return c.finish(r.Cookie, nbdIOError)
		}
		return c.finish(r.Cookie, 0)
	case r.Command == nbdRead && length <= nbdMaxPayload:
		data = make([]byte, length)
		c.disk.read(data, r.Offset)
		if c.structured {
			return c.chunk(r.Cookie, nbdChunkData, r.Offset, data)
		}
		return c.send(uint32(nbdSimpleMagic), uint32(0), r.Cookie, data)
	case r.Command == nbdBlockStatus && c.allocation:
		n, hole := c.disk.extent(r.Offset, length)
		var state uint32
		if hole {
			state = nbdZeroHole
		}
		return c.chunk(r.Cookie, nbdChunkStatus, uint32(0), uint32(n), state)
	}
	return c.finish(r.Cookie, nbdInvalid)
}

// finish sends a reply without data.
func (c *nbdClient) finish(cookie int64, errno uint32) error {
	switch {
	case !c.structured:
		return c.send(uint32(nbdSimpleMagic), errno, cookie)
	case errno != 0:
		return c.chunk(cookie, nbdChunkError, errno, uint16(0))
	}
	return c.chunk(cookie, nbdChunkNone)
}

// chunk sends a structured reply in one piece.
func (c *nbdClient) chunk(cookie int64, kind uint16, values ...any) error {
	body := pack(values...)
	return c.send(uint32(nbdChunkMagic), uint16(nbdChunkDone), kind, cookie, uint32(len(body)), body)
}
