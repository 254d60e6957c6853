package nbd

import (
	"io"
	"net"
	"testing"

	"github.com/stretchr/testify/require"
)

// The tests of the libvirt driver and the volume stores use this package with QEMU's NBD server.

// sizeFrom asks a server that sends a fixed text.
func sizeFrom(t *testing.T, text string) (int64, error) {
	l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer l.Close()
	go func() {
		if conn, err := l.Accept(); err == nil {
			defer conn.Close()
			_, _ = io.WriteString(conn, text)
			_, _ = io.Copy(io.Discard, conn)
		}
	}()
	return Size(t.Context(), "tcp", l.Addr().String(), "export")
}

func TestSize(t *testing.T) {
	t.Parallel()
	const greeting, reply = "NBDMAGICIHAVEOPT\x00\x03", "\x00\x03\xe8\x89\x04\x55\x65\xa9" + "\x00\x00\x00\x07"
	const info = reply + "\x00\x00\x00\x03\x00\x00\x00\x0c" + "\x00\x00" + "\x00\x00\x00\x01\x00\x00\x00\x00\x00\x01"
	size, err := sizeFrom(t, greeting+info+reply+"\x00\x00\x00\x01\x00\x00\x00\x00")
	require.NoError(t, err)
	require.EqualValues(t, 1<<32, size)
	_, err = sizeFrom(t, greeting+reply+"\x80\x00\x00\x06\x00\x00\x00\x07unknown")
	require.ErrorContains(t, err, "refused: unknown")
	_, err = sizeFrom(t, "HTTP/1.1 400 Bad Request")
	require.ErrorContains(t, err, "no NBD server answers")
}
