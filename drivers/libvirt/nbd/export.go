// Package nbd has what the libvirt driver needs for NBD disks beyond libvirt: it asks a server for an
// export, and makes a running QEMU wait for a server that is away.
package nbd

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"time"
)

// probeTimeout bounds the dialogue with a server.
const probeTimeout = 5 * time.Second

// Values of the NBD protocol.
const (
	greetingMagic    = "NBDMAGIC" + optionMagic
	optionMagic      = "IHAVEOPT"
	clientFlags      = 1 | 2 // fixed newstyle, no padding
	optionExportName = 1
	requestMagic     = 0x25609513
	commandClose     = 2
	requestBytes     = 28
)

// Export is an export of a server.
type Export struct {
	Network string // unix or tcp
	Address string
	Name    string
}

// Size opens the export and returns its size in bytes. It fails unless the server offers it now.
func (e Export) Size(ctx context.Context) (int64, error) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	conn, err := (&net.Dialer{}).DialContext(ctx, e.Network, e.Address)
	if err != nil {
		return 0, err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	size, err := negotiate(conn, e.Name)
	if err != nil {
		return 0, fmt.Errorf("open the export %q at %s: %w", e.Name, e.Address, err)
	}
	return size, nil
}

func negotiate(conn io.ReadWriter, name string) (int64, error) {
	var greeting [len(greetingMagic) + 2]byte
	if _, err := io.ReadFull(conn, greeting[:]); err != nil {
		return 0, err
	}
	if string(greeting[:len(greetingMagic)]) != greetingMagic {
		return 0, errors.New("the server does not speak NBD")
	}
	order := binary.BigEndian
	option := append(order.AppendUint32(nil, clientFlags), optionMagic...)
	option = order.AppendUint32(order.AppendUint32(option, optionExportName), uint32(len(name)))
	if _, err := conn.Write(append(option, name...)); err != nil {
		return 0, err
	}
	var answer [8 + 2]byte // size and flags
	if _, err := io.ReadFull(conn, answer[:]); err != nil {
		return 0, fmt.Errorf("the server does not offer it: %w", err)
	}
	var goodbye [requestBytes]byte
	order.PutUint32(goodbye[:], requestMagic)
	order.PutUint16(goodbye[6:], commandClose)
	_, _ = conn.Write(goodbye[:]) // it only keeps an error out of the server's log
	return int64(order.Uint64(answer[:])), nil
}
