package conformance

import (
	"encoding/binary"
	"io"
	"net"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// Numbers of the NBD protocol.
const (
	nbdRequestMagic = 0x25609513
	nbdSimpleMagic  = 0x67446698

	nbdFixedNoZeroes    = 3
	nbdOptionGo         = 7
	nbdOptionStructured = 8
	nbdOptionSetContext = 10
	nbdReplyAck         = 1
	nbdReplyError       = 1 << 31

	nbdRead        = 0
	nbdWrite       = 1
	nbdBlockStatus = 7
	nbdChunkError  = 1 << 15
	nbdStateZero   = 2
)

// export is an NBD connection. A broken connection fails the test.
type export struct {
	s    *session
	conn net.Conn
}

// connect opens a disk. With status the connection serves only isZero, and otherwise only read and write.
func (s *session) connect(d driver.OpenedDisk, status bool) *export {
	conn, err := net.Dial("unix", d.Socket)
	require.NoError(s, err, "connect to disk %s", d.Name)
	s.Cleanup(func() { _ = conn.Close() })
	require.NoError(s, conn.SetDeadline(time.Now().Add(s.h.Timeout)))
	e := &export{s: s, conn: conn}
	require.Equal(s, "NBDMAGICIHAVEOPT", string(e.receive(18)[:16]))
	e.send(uint32(nbdFixedNoZeroes))
	name := pack(uint32(len(d.Export)), []byte(d.Export))
	if status {
		const allocation = "base:allocation"
		e.option(nbdOptionStructured, nil)
		e.option(nbdOptionSetContext, pack(name, uint32(1), uint32(len(allocation)), []byte(allocation)))
	}
	e.option(nbdOptionGo, pack(name, uint16(0)))
	return e
}

// pack returns numbers and byte slices in network order.
func pack(values ...any) (data []byte) {
	for _, v := range values {
		data, _ = binary.Append(data, binary.BigEndian, v) // all have a fixed size
	}
	return data
}

func (e *export) send(values ...any) {
	_, err := e.conn.Write(pack(values...))
	require.NoError(e.s, err, "send to the NBD server")
}

func (e *export) receive(n uint32) []byte {
	data := make([]byte, n)
	_, err := io.ReadFull(e.conn, data)
	require.NoError(e.s, err, "receive from the NBD server")
	return data
}

func (e *export) option(number uint32, data []byte) {
	e.send([]byte("IHAVEOPT"), number, uint32(len(data)), data)
	for kind := uint32(0); kind != nbdReplyAck; {
		header := e.receive(20)
		kind = binary.BigEndian.Uint32(header[12:])
		body := e.receive(binary.BigEndian.Uint32(header[16:]))
		require.Zero(e.s, kind&nbdReplyError, "NBD option %d is refused: %s", number, body)
	}
}

func (e *export) request(command uint16, offset int64, length int, payload []byte) {
	e.send(uint32(nbdRequestMagic), uint16(0), command, uint64(0), offset, uint32(length), payload)
}

// succeeded reads a simple reply.
func (e *export) succeeded() bool {
	reply := e.receive(16)
	require.EqualValues(e.s, nbdSimpleMagic, binary.BigEndian.Uint32(reply))
	return binary.BigEndian.Uint32(reply[4:]) == 0
}

func (e *export) read(offset int64, length int) []byte {
	e.request(nbdRead, offset, length, nil)
	require.True(e.s, e.succeeded(), "read at %d", offset)
	return e.receive(uint32(length))
}

// write reports whether the server has accepted the data.
func (e *export) write(offset int64, data []byte) bool {
	e.request(nbdWrite, offset, len(data), data)
	return e.succeeded()
}

// isZero reports whether the block status of a sector says that it has only zeros.
func (e *export) isZero(offset int64) bool {
	e.request(nbdBlockStatus, offset, 512, nil)
	header := e.receive(20)
	body := e.receive(binary.BigEndian.Uint32(header[16:]))
	require.Zero(e.s, binary.BigEndian.Uint16(header[6:])&nbdChunkError, "block status at %d: %q", offset, body)
	return binary.BigEndian.Uint32(body[8:])&nbdStateZero != 0
}
