package nbd

import (
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// The tests of the driver use this package with QEMU and its NBD server.

const greeting = greetingMagic + "\x00\x03"

func negotiateWith(server string) (int64, error) {
	return negotiate(struct {
		io.Reader
		io.Writer
	}{strings.NewReader(server), io.Discard}, "export")
}

func TestNegotiate(t *testing.T) {
	t.Parallel()
	size, err := negotiateWith(greeting + "\x00\x00\x00\x01\x00\x00\x00\x00" + "\x00\x01")
	require.NoError(t, err)
	require.EqualValues(t, 1<<32, size)
	_, err = negotiateWith(greeting)
	require.ErrorContains(t, err, "does not offer it")
	_, err = negotiateWith("HTTP/1.1 400 Bad Request")
	require.ErrorContains(t, err, "does not speak NBD")
}
