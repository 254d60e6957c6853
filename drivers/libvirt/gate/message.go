package gate

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	golibvirt "github.com/digitalocean/go-libvirt"
	"github.com/digitalocean/go-libvirt/socket"
)

// This file has the little of libvirt's protocol that the gate needs. go-libvirt does not export its numbers or its
// codec for XDR.

const (
	programRemote    = 0x20008086
	programKeepalive = 0x6b656570

	procOpen                    = 1
	procClose                   = 2
	procSupportsFeature         = 60
	procAuthList                = 66
	procMigratePrepare          = 303 // DomainMigratePrepare3Params
	procMigrateFinish           = 306 // DomainMigrateFinish3Params
	procRegisterCloseCallback   = 360
	procUnregisterCloseCallback = 361
)

const (
	word       = 4        // the bytes of a number, and the multiple to which texts are padded
	headerSize = 7 * word // the length of the message, and socket.Header
	maxMessage = 4 << 20  // a call has up to three definitions, each of some kilobytes
)

type message struct {
	socket.Header
	raw []byte // as it has arrived
}

func readMessage(r io.Reader) (*message, error) {
	m := &message{raw: make([]byte, headerSize)}
	if _, err := io.ReadFull(r, m.raw); err != nil {
		return nil, err
	}
	_, _ = binary.Decode(m.raw[word:], binary.BigEndian, &m.Header) // it has the size
	size := binary.BigEndian.Uint32(m.raw)
	if size < headerSize || size > maxMessage {
		return nil, fmt.Errorf("a message has %d bytes (want %d to %d)", size, headerSize, maxMessage)
	}
	m.raw = append(m.raw, make([]byte, size-headerSize)...)
	_, err := io.ReadFull(r, m.raw[headerSize:])
	return m, err
}

func (m *message) is(procedure uint32) bool {
	return m.Program == programRemote && m.Procedure == procedure
}

func (m *message) arguments() *decoder { return &decoder{rest: m.raw[headerSize:]} }

// failure returns the reply that makes a call fail with a text.
func (m *message) failure(text string) []byte {
	const (
		present = 1
		// libvirt's error has seven more fields (dom, str1 to str3, int1, int2, net). A zero leaves each empty.
		absentFields = 7
	)
	header := m.Header
	header.Type, header.Status = socket.Reply, socket.StatusError
	var body bytes.Buffer
	for _, field := range []any{
		header,
		golibvirt.ErrOperationDenied, uint32(0), // the code, and the part of libvirt
		uint32(present), uint32(len(text)), []byte(text), make([]byte, padding(len(text))),
		uint32(golibvirt.ErrError), [absentFields]uint32{},
	} {
		_ = binary.Write(&body, binary.BigEndian, field) // all have a fixed size
	}
	return append(binary.BigEndian.AppendUint32(nil, uint32(word+body.Len())), body.Bytes()...)
}

func padding(size int) int { return -size & (word - 1) }

// decoder reads XDR. After an error it returns zero values.
type decoder struct {
	rest []byte
	err  error
}

var errMalformed = errors.New("the arguments of a call are malformed")

func (d *decoder) take(size uint32) []byte {
	padded := int64(size) + int64(padding(int(size)))
	if d.err != nil || padded > int64(len(d.rest)) {
		d.err = errMalformed
		return nil
	}
	taken := d.rest[:size]
	d.rest = d.rest[padded:]
	return taken
}

func (d *decoder) number() uint32 {
	if b := d.take(word); b != nil {
		return binary.BigEndian.Uint32(b)
	}
	return 0
}

func (d *decoder) text() string { return string(d.take(d.number())) }

func (d *decoder) optionalText() string {
	if d.number() == 0 {
		return ""
	}
	return d.text()
}

// parameter is a typed parameter. The text of a number is empty.
type parameter struct{ name, text string }

func (d *decoder) parameters() (all []parameter) {
	for left := d.number(); left > 0 && d.err == nil; left-- {
		p := parameter{name: d.text()}
		switch golibvirt.TypedParameterType(d.number()) {
		case golibvirt.TypedParamString:
			p.text = d.text()
		case golibvirt.TypedParamInt, golibvirt.TypedParamUint, golibvirt.TypedParamBoolean:
			d.take(word)
		case golibvirt.TypedParamLlong, golibvirt.TypedParamUllong, golibvirt.TypedParamDouble:
			d.take(2 * word)
		default:
			d.err = errMalformed
		}
		all = append(all, p)
	}
	return all
}
