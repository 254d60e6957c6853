package console

import (
	"context"
	"crypto/des"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/bits"
	"net"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// Security types of RFB (RFC 6143), and subtypes of VeNCrypt.
const (
	securityNone     = 1
	securityPassword = 2
	securityVeNCrypt = 19

	x509None     = 260
	x509Password = 261
)

const rfbVersion = "RFB 003.008\n"

// dialVNC returns a connection on which the security handshake is done, so that passwords and
// certificates stay on the host.
func (d *Dialer) dialVNC(ctx context.Context, e *driver.ConsoleEndpoint) (net.Conn, error) {
	h := &handshake{password: e.Password}
	if d.VeNCrypt != nil && e.Socket == "" && e.WebSocketURL == "" {
		config, err := d.VeNCrypt()
		if err != nil {
			return nil, fmt.Errorf("VeNCrypt: %w", err)
		}
		if h.tls = config.Clone(); h.tls.ServerName == "" {
			h.tls.ServerName = dialHost(e)
		}
	}
	conn, err := dial(ctx, e)
	if err != nil {
		return nil, err
	}
	h.conn = conn
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	if err := h.run(); err != nil {
		_ = conn.Close()
		return nil, structs.Errorf(structs.KindUnavailable, "VNC handshake: %w", err)
	}
	return h.conn, nil
}

// handshake is the viewer's side of RFB 3.8 up to the SecurityResult message.
type handshake struct {
	conn     net.Conn // replaced when TLS begins
	password string
	tls      *tls.Config // nil without VeNCrypt
	err      error       // the first one; read and write do nothing after it
}

// read returns zeros after an error.
func (h *handshake) read(n int) []byte {
	buf := make([]byte, n)
	if h.err == nil {
		_, h.err = io.ReadFull(h.conn, buf)
	}
	return buf
}

func (h *handshake) write(p ...byte) {
	if h.err == nil {
		_, h.err = h.conn.Write(p)
	}
}

func (h *handshake) fail(err error) {
	if h.err == nil {
		h.err = err
	}
}

func (h *handshake) run() error {
	if version := string(h.read(len(rfbVersion))); version[:4] != "RFB " || version < rfbVersion {
		h.fail(fmt.Errorf("unsupported version %q (want RFB 3.8 or later)", version))
	}
	h.write([]byte(rfbVersion)...)
	offered := h.read(int(h.read(1)[0]))
	switch {
	case h.tls != nil && slices.Contains(offered, securityVeNCrypt):
		h.write(securityVeNCrypt)
		h.veNCrypt()
	case h.tls != nil:
		h.fail(fmt.Errorf("the console offers the security types %v (want VeNCrypt, 19)", offered))
	case slices.Contains(offered, securityNone):
		h.write(securityNone)
	case slices.Contains(offered, securityPassword) && h.password != "":
		h.write(securityPassword)
		h.answerChallenge()
	default:
		h.fail(fmt.Errorf("the console offers the security types %v (want 1, or 2 with a password from the driver; "+
			"19 needs client.vencrypt)", offered))
	}
	if binary.BigEndian.Uint32(h.read(4)) != 0 {
		h.fail(errors.New("the console rejected the credentials"))
	}
	return h.err
}

func (h *handshake) veNCrypt() {
	h.read(2) // the server's highest version
	h.write(0, 2)
	if h.read(1)[0] != 0 {
		h.fail(errors.New("the console rejected VeNCrypt 0.2"))
	}
	var offered []uint32
	for range h.read(1)[0] {
		offered = append(offered, binary.BigEndian.Uint32(h.read(4)))
	}
	subtype := uint32(x509None)
	if h.password != "" && slices.Contains(offered, x509Password) {
		subtype = x509Password
	}
	if !slices.Contains(offered, subtype) {
		h.fail(fmt.Errorf("the console offers the VeNCrypt subtypes %v (want 260, or 261 with a password)", offered))
	}
	h.write(binary.BigEndian.AppendUint32(nil, subtype)...)
	if h.read(1)[0] != 1 {
		h.fail(errors.New("the console did not start TLS"))
	}
	h.conn = tls.Client(h.conn, h.tls)
	if subtype == x509Password {
		h.answerChallenge()
	}
}

// answerChallenge does VNC authentication. Its DES key is the first eight bytes of the password,
// each with its bits reversed.
func (h *handshake) answerChallenge() {
	key := make([]byte, des.BlockSize)
	copy(key, h.password)
	for i, b := range key {
		key[i] = bits.Reverse8(b)
	}
	block, _ := des.NewCipher(key) // fails only for another key size
	challenge := h.read(2 * des.BlockSize)
	block.Encrypt(challenge, challenge)
	block.Encrypt(challenge[des.BlockSize:], challenge[des.BlockSize:])
	h.write(challenge...)
}
