package gossip

import (
	"bytes"
	"compress/lzw"
	"io"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

const (
	nodeFields = "\xa4Addr\xa4\x7f\x00\x00\x01\xabIncarnation\x01\xa4Port\x01\xa3Vsn"
	versions   = "\xa6\x01\x05\x02\x02\x05\x04"
	alive      = "\x04\x85\xa4Node\xa1x" + nodeFields
	oneNode    = "\x06\x82\xa4Join\xc3\xa5Nodes\x01\x85\xa4Name\xa1y" + nodeFields
	huge       = "\xcf\x10\x00\x00\x00\x00\x00\x00\x00"
)

func compressed(message string) string {
	var b bytes.Buffer
	w := lzw.NewWriter(&b, lzw.LSB, 8)
	_, _ = io.WriteString(w, message)
	_ = w.Close()
	return "\x09\x81\xa3Buf\xda" + string([]byte{byte(b.Len() >> 8), byte(b.Len())}) + b.String()
}

func compound(part string) string { return "\x07\x01\x00" + string([]byte{byte(len(part))}) + part }

var (
	badPackets = []string{"", alive + "\xa3\x01\x05\x02", compound(alive + "\xa1\x01"), compressed(alive + "\xa1\x01"),
		"\x07\x09\x00", compressed(compressed(alive + versions)), compressed(string(make([]byte, 2*maxPacketBytes)))}
	badStreams = []string{"", compressed(""), oneNode + "\xa1\x01", "\x06\x81\xa5Nodes\xff", "\x06\x91\xff",
		"\x06\x81\xa5Nodes" + huge, "\x06\x81\xacUserStateLen" + huge, "\x08\x81\xaaUserMsgLen" + huge}
)

func TestMalformedMessagesAreDropped(t *testing.T) {
	t.Parallel()
	require.True(t, validPacket([]byte(compressed(compound(compound(alive+versions))))))
	require.True(t, validStream([]byte(compressed(oneNode+versions))))
	for _, m := range badPackets {
		require.False(t, validPacket([]byte(m)), "%q", m)
	}
	for _, m := range badStreams {
		require.False(t, validStream([]byte(m)), "%q", m)
	}
}

// No message of a member that has the key makes an agent panic.
func FuzzMessages(f *testing.F) {
	for _, m := range slices.Concat(badPackets, badStreams, []string{compound(alive + versions), oneNode + versions}) {
		f.Add(m)
	}
	p := encryptedPool(f)
	f.Fuzz(func(t *testing.T, m string) {
		m = m[:min(len(m), 200)]
		send(t, "udp", p, sealed(t, 1, nil, m))
		_, _ = io.Copy(io.Discard, send(t, "tcp", p, sealedStream(t, 1, m)))
	})
}
