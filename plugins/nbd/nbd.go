// Package nbd is a client of the Network Block Device protocol for health checks, backups and tests.
// It sends one request at a time, and neither encrypts nor reconnects.
package nbd

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
)

// Numbers of the protocol.
const (
	greetingMagic = 0x4e42444d41474943
	optionMagic   = 0x49484156454f5054
	requestMagic  = 0x25609513
	replyMagic    = 0x67446698

	fixedNewstyleNoZeroes = 3
	optionGo              = 7
	replyAck              = 1
	replyInfo             = 3
	replyContext          = 4
	infoExport            = 0
	maxOptionReply        = 8192

	commandRead  = 0
	commandWrite = 1
	commandClose = 2
	commandFlush = 3
)

// Errno is an error with which the server has answered a request.
type Errno uint32

func (e Errno) Error() string { return fmt.Sprintf("the NBD server reports error %d", uint32(e)) }

// Conn is a connection to an export. It is not safe for concurrent use.
type Conn struct {
	// Size is the size of the export in bytes.
	Size int64

	conn    net.Conn
	stop    func() bool
	flagged bool // the client's flags were sent
}

// Dial connects to an export on a unix socket. The connection ends with ctx.
func Dial(ctx context.Context, socket, export string) (*Conn, error) {
	return dial(ctx, "unix", socket, export)
}

// Size returns the size of an export in bytes. It fails unless the server offers the export. network
// is unix or tcp.
func Size(ctx context.Context, network, address, export string) (int64, error) {
	c, err := dial(ctx, network, address, export)
	if err != nil {
		return 0, err
	}
	defer c.Close()
	// The request has no reply. It only keeps an error out of the server's log.
	_ = binary.Write(c.conn, binary.BigEndian, requestHeader{Magic: requestMagic, Command: commandClose})
	return c.Size, nil
}

func dial(ctx context.Context, network, address, export string) (*Conn, error) {
	c, err := connect(ctx, network, address)
	if err != nil {
		return nil, err
	}
	if err := c.greet(); err != nil {
		c.Close()
		return nil, err
	}
	if err := c.open(export); err != nil {
		c.Close()
		return nil, fmt.Errorf("cannot open the NBD export %q at %s: %w", export, address, err)
	}
	return c, nil
}

// open selects an export with NBD_OPT_GO. QEMU 7.2 crashes if a client leaves during the simpler
// NBD_OPT_EXPORT_NAME.
func (c *Conn) open(export string) error {
	return c.option(optionGo, append(appendName(nil, export), 0, 0)) // no further information is asked for
}

func appendName(data []byte, name string) []byte {
	return append(binary.BigEndian.AppendUint32(data, uint32(len(name))), name...)
}

// option returns nil when the server has accepted an option.
func (c *Conn) option(number uint32, data []byte) error {
	option := struct {
		Magic          uint64
		Option, Length uint32
	}{optionMagic, number, uint32(len(data))}
	var reply struct {
		Magic                uint64
		Option, Type, Length uint32
	}
	if !c.flagged {
		c.flagged = true
		if err := binary.Write(c.conn, binary.BigEndian, uint32(fixedNewstyleNoZeroes)); err != nil {
			return err
		}
	}
	err := c.exchange(option, data, &reply)
	for ; err == nil && reply.Type != replyAck; err = binary.Read(c.conn, binary.BigEndian, &reply) {
		data, err := io.ReadAll(io.LimitReader(c.conn, int64(min(reply.Length, maxOptionReply))))
		if err != nil {
			return err
		}
		if reply.Type != replyInfo && reply.Type != replyContext {
			return fmt.Errorf("refused: %s", data)
		}
		if reply.Type == replyInfo && len(data) >= 10 && binary.BigEndian.Uint16(data) == infoExport {
			c.Size = int64(binary.BigEndian.Uint64(data[2:]))
		}
	}
	return err
}

// Ping returns nil if an NBD server answers on a TCP address.
func Ping(ctx context.Context, address string) error {
	c, err := connect(ctx, "tcp", address)
	if err != nil {
		return err
	}
	defer c.Close()
	return c.greet()
}

// Connect connects to a unix socket without waiting for its server, for a later call of Dirty.
func Connect(ctx context.Context, socket string) (*Conn, error) { return connect(ctx, "unix", socket) }

func connect(ctx context.Context, network, address string) (*Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	return &Conn{conn: conn, stop: context.AfterFunc(ctx, func() { _ = conn.Close() })}, nil
}

func (c *Conn) greet() error {
	var greeting struct {
		Magic, Style uint64
		Flags        uint16
	}
	err := binary.Read(c.conn, binary.BigEndian, &greeting)
	if err == nil && (greeting.Magic != greetingMagic || greeting.Style != optionMagic) {
		err = errors.New("unknown protocol")
	}
	if err != nil {
		return fmt.Errorf("no NBD server answers on %s: %w", c.conn.RemoteAddr(), err)
	}
	return nil
}

// Close ends the connection.
func (c *Conn) Close() {
	c.stop()
	_ = c.conn.Close()
}

// NetConn returns the connection to the server, for example to set a deadline.
func (c *Conn) NetConn() net.Conn { return c.conn }

// Read fills p with the data at offset.
func (c *Conn) Read(p []byte, offset int64) error {
	if err := c.request(commandRead, offset, len(p), nil); err != nil {
		return err
	}
	_, err := io.ReadFull(c.conn, p)
	return err
}

// Write returns nil when the server has acknowledged the data.
func (c *Conn) Write(p []byte, offset int64) error { return c.request(commandWrite, offset, len(p), p) }

// Flush returns nil when all acknowledged writes are durable.
func (c *Conn) Flush() error { return c.request(commandFlush, 0, 0, nil) }

type requestHeader struct {
	Magic          uint32
	Flags, Command uint16
	Cookie, Offset int64
	Length         uint32
}

func (c *Conn) request(command uint16, offset int64, length int, payload []byte) error {
	request := requestHeader{Magic: requestMagic, Command: command, Offset: offset, Length: uint32(length)}
	var reply struct {
		Magic  uint32
		Error  Errno
		Cookie int64
	}
	switch err := c.exchange(request, payload, &reply); {
	case err != nil:
		return err
	case reply.Magic != replyMagic:
		return fmt.Errorf("invalid NBD reply with magic %#x", reply.Magic)
	case reply.Error != 0:
		return reply.Error
	}
	return nil
}

func (c *Conn) exchange(header any, payload []byte, reply any) error {
	message, err := binary.Append(nil, binary.BigEndian, header)
	if err != nil {
		return err
	}
	if _, err := c.conn.Write(append(message, payload...)); err != nil {
		return err
	}
	return binary.Read(c.conn, binary.BigEndian, reply)
}
