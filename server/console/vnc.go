package console

import (
	"encoding/binary"
	"fmt"
	"io"
)

// securityNone is the only security type that viewers are offered: the token has authenticated them.
const securityNone = 1

// speaksVNC reports whether a kind of console uses RFB. VMware's WebMKS does.
func speaksVNC(kind string) bool { return kind == "vnc" || kind == "mks" }

// greetVNC is the server's side of the RFB handshake (RFC 6143) up to the viewer's ClientInit.
func greetVNC(v io.ReadWriter) error {
	if _, err := io.WriteString(v, "RFB 003.008\n"); err != nil {
		return err
	}
	version, err := readMore(v, nil, 12)
	if err != nil {
		return err
	}
	switch string(version) {
	case "RFB 003.003\n":
		_, err := v.Write([]byte{0, 0, 0, securityNone})
		return err
	case "RFB 003.007\n", "RFB 003.008\n":
	default:
		return fmt.Errorf("invalid version %q (want RFB 3.3, 3.7 or 3.8)", version)
	}
	if _, err := v.Write([]byte{1, securityNone}); err != nil {
		return err
	}
	choice, err := readMore(v, nil, 1)
	if err != nil {
		return err
	}
	if choice[0] != securityNone {
		return fmt.Errorf("invalid security type %d (want %d)", choice[0], securityNone)
	}
	if string(version) == "RFB 003.008\n" {
		_, err = v.Write([]byte{0, 0, 0, 0}) // SecurityResult: OK
	}
	return err
}

// Types of the messages of viewers.
const (
	msgSetPixelFormat = 0
	msgSetEncodings   = 2
	msgUpdateRequest  = 3
	msgKey            = 4
	msgPointer        = 5
	msgClipboard      = 6
	msgPower          = 250 // xvp
	msgSetDesktopSize = 251
	msgQEMU           = 255
)

// fixedSizes has the bytes of each message that follow its type and precede its variable part.
var fixedSizes = map[byte]int{msgSetPixelFormat: 19, msgSetEncodings: 3, msgUpdateRequest: 9, msgKey: 7,
	msgPointer: 5, msgClipboard: 7, msgPower: 3, msgSetDesktopSize: 7, msgQEMU: 11}

// withheldEncodings announce extensions that a read-only session does not get, because they add
// messages or change their size: QEMU's audio, fences, continuous updates, more mouse buttons, and
// the extended clipboard.
var withheldEncodings = map[int32]bool{-259: true, -312: true, -313: true, -316: true, -0x3f5e1a32: true}

// copyReadOnlyVNC passes on only the viewer's messages that ask for the picture, beginning with
// ClientInit. It writes whole messages that it has parsed, so no other bytes can become input. An
// unknown message is an error, because its size is unknown.
func copyReadOnlyVNC(guest io.Writer, v io.Reader) error {
	err := initSharedVNC(guest, v)
	for err == nil {
		var message []byte
		if message, err = nextReadOnly(v); err == nil && len(message) > 0 {
			_, err = guest.Write(message)
		}
	}
	return err
}

// initSharedVNC replaces the viewer's ClientInit by one for a shared session. An exclusive one would
// disconnect the other viewers.
func initSharedVNC(guest io.Writer, v io.Reader) error {
	_, err := readMore(v, nil, 1)
	if err == nil {
		_, err = guest.Write([]byte{1})
	}
	return err
}

// nextReadOnly reads one message of a read-only viewer. It returns nil if the message must not
// reach the guest.
func nextReadOnly(v io.Reader) ([]byte, error) {
	m, err := readMore(v, nil, 1)
	if err != nil {
		return nil, err
	}
	size, known := fixedSizes[m[0]]
	if !known {
		return nil, fmt.Errorf("unknown message type %d", m[0])
	}
	if m, err = readMore(v, m, size); err != nil {
		return nil, err
	}
	switch m[0] {
	case msgSetPixelFormat, msgUpdateRequest:
		return m, nil
	case msgSetEncodings:
		return readEncodings(v, int(binary.BigEndian.Uint16(m[2:])))
	case msgClipboard: // the length is negative in the extended form
		length := int64(int32(binary.BigEndian.Uint32(m[4:])))
		_, err = io.CopyN(io.Discard, v, max(length, -length))
	case msgSetDesktopSize:
		_, err = io.CopyN(io.Discard, v, 16*int64(m[6]))
	case msgQEMU:
		if m[1] != 0 { // only the extended key event has this size
			err = fmt.Errorf("unknown QEMU message %d", m[1])
		}
	}
	return nil, err
}

// readEncodings reads a list of n encodings, and returns a SetEncodings message without the
// withheld ones.
func readEncodings(v io.Reader, n int) ([]byte, error) {
	list, err := readMore(v, nil, 4*n)
	if err != nil {
		return nil, err
	}
	m := []byte{msgSetEncodings, 0, 0, 0}
	for ; len(list) > 0; list = list[4:] {
		if !withheldEncodings[int32(binary.BigEndian.Uint32(list))] {
			m = append(m, list[:4]...)
		}
	}
	binary.BigEndian.PutUint16(m[2:], uint16(len(m)/4-1))
	return m, nil
}

// readMore appends n bytes of r to buf.
func readMore(r io.Reader, buf []byte, n int) ([]byte, error) {
	buf = append(buf, make([]byte, n)...)
	_, err := io.ReadFull(r, buf[len(buf)-n:])
	return buf, err
}
