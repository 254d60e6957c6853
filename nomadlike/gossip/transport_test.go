package gossip

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"io"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

var testKey = bytes.Repeat([]byte{1}, 32)

func encryptedPool(t testing.TB) *Pool {
	return pool(t, "a", func(c *Config) { c.BindAddr, c.Key = "127.0.0.1:0", testKey })
}

// sealed returns a message as memberlist encrypts it.
func sealed(t *testing.T, version byte, header []byte, plain string) []byte {
	block, err := aes.NewCipher(testKey)
	require.NoError(t, err)
	gcm, err := cipher.NewGCMWithRandomNonce(block)
	require.NoError(t, err)
	return slices.Concat(header, []byte{version}, gcm.Seal(nil, nil, []byte(plain), header))
}

func sealedStream(t *testing.T, version byte, plain string) []byte {
	const encrypted, overhead = 10, 29
	return sealed(t, version, []byte{encrypted, 0, 0, 0, byte(len(plain) + overhead)}, plain)
}

func send(t *testing.T, network string, to *Pool, messages ...[]byte) net.Conn {
	conn, err := net.Dial(network, to.Addr())
	require.NoError(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	require.NoError(t, conn.SetDeadline(time.Now().Add(time.Minute)))
	for _, m := range messages {
		_, err = conn.Write(m)
		require.NoError(t, err)
	}
	return conn
}

// A stranger can record a message and change its version. Each of these made the process panic.
func TestReplayWithAnotherVersion(t *testing.T) {
	t.Parallel()
	const ping = "\x00\x82\xa4Node\xa1a\xa5SeqNo\x7f" + "\x7f" // too short for 0x7f bytes of padding
	p := encryptedPool(t)
	_, err := send(t, "udp", p, sealed(t, 0, nil, ping), sealed(t, 1, nil, ping)).Read(make([]byte, 1500))
	require.NoError(t, err, "the unchanged ping is answered")
	changed := sealedStream(t, 0, ping)
	_, _ = io.Copy(io.Discard, send(t, "tcp", p, changed))

	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer l.Close()
	go func() {
		if conn, err := l.Accept(); err == nil {
			_, _ = conn.Write(changed)
			_, _ = io.Copy(io.Discard, conn)
			_ = conn.Close()
		}
	}()
	_, err = p.Join([]string{l.Addr().String()})
	require.Error(t, err)
}

// Serf advances a clock for each message that it handles, before the stream is closed.
func TestQueriesAreDropped(t *testing.T) {
	t.Parallel()
	p := encryptedPool(t)
	deliver := func(msg string) {
		plain := "\x08\x81\xaaUserMsgLen" + string([]byte{byte(len(msg))}) + msg
		_, _ = io.Copy(io.Discard, send(t, "tcp", p, sealedStream(t, 1, plain)))
	}
	require.Eventually(t, func() bool {
		deliver("\x04\x82\xa5LTime\x63\xa4Name\xaf_serf_list-keys")
		deliver("\x01\x82\xa5LTime\x63\xa4Node\xa1b")
		return p.serf.Stats()["member_time"] == "100"
	}, time.Minute, 10*time.Millisecond)
	require.Equal(t, "1", p.serf.Stats()["query_time"])
}

func TestEventsInStatesAreDropped(t *testing.T) {
	t.Parallel()
	const state = "\x02\x82\xa5LTime\x63\xa6Events\x91\x82\xa5LTime\x05\xa6Events\x91\x81\xa4Name\xa1e"
	p := encryptedPool(t)
	plain := "\x06\x81\xacUserStateLen" + string([]byte{byte(len(state))}) + state
	require.Eventually(t, func() bool {
		_, _ = io.Copy(io.Discard, send(t, "tcp", p, sealedStream(t, 1, plain)))
		return p.serf.Stats()["member_time"] == "99"
	}, time.Minute, 10*time.Millisecond)
	require.Equal(t, "1", p.serf.Stats()["event_time"])
}
