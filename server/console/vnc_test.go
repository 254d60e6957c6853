package console

import (
	"bytes"
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// Messages of a viewer.
var (
	pixelFormat   = "\x00" + strings.Repeat("p", 19)
	updateRequest = "\x03" + strings.Repeat("u", 9)
	keyEvent      = "\x04\x01\x00\x00\x00\x00\x00a"
	inputs        = keyEvent +
		"\x05\x01\x00\x10\x00\x10" + // pointer
		"\x06\x00\x00\x00\x00\x00\x00\x0a" + updateRequest + // clipboard
		"\x06\x00\x00\x00\xff\xff\xff\xfe" + "ab" + // extended clipboard
		"\xfa\x00\x01\x04" + // reset
		"\xfb\x00\x04\x00\x03\x00\x01\x00" + strings.Repeat("s", 16) + // resize
		"\xff\x00\x00\x01" + strings.Repeat("k", 8) // QEMU's key event
)

func TestVNCSession(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ version, offer, choice, result string }{
		{"RFB 003.008\n", "\x01\x01", "\x01", "\x00\x00\x00\x00"},
		{"RFB 003.007\n", "\x01\x01", "\x01", ""},
		{"RFB 003.003\n", "\x00\x00\x00\x01", "", ""},
	} {
		w := newWorld(t)
		v, g := w.open("vnc", w.token("vnc"))
		expect(t, v, "RFB 003.008\n")
		send(t, v, c.version)
		expect(t, v, c.offer)
		send(t, v, c.choice+"\x00"+inputs)
		expect(t, g, "\x01"+inputs) // always a shared session
		send(t, g, "ServerInit")
		expect(t, v, c.result+"ServerInit")
	}
}

func TestReadOnlyVNC(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	v, g := w.open("vnc", w.token("vnc", readOnly))
	expect(t, v, "RFB 003.008\n")
	send(t, v, "RFB 003.008\n\x01")
	expect(t, v, "\x01\x01\x00\x00\x00\x00")
	go func() { // one byte in each message of the WebSocket
		tight, moreButtons, clipboard := "\x00\x00\x00\x07", "\xff\xff\xfe\xc4", "\xc0\xa1\xe5\xce"
		for _, b := range []byte("\x00" + pixelFormat + "\x02\x00\x00\x03" + moreButtons + tight + clipboard + inputs +
			updateRequest + "\x63") {
			_, _ = v.Write([]byte{b})
		}
	}()
	expect(t, g, "\x01"+pixelFormat+"\x02\x00\x00\x01\x00\x00\x00\x07"+updateRequest)
	expectEnd(t, v, g, endViewer)
}

// The guest receives only whole messages that ask for the picture.
func FuzzReadOnlyVNC(f *testing.F) {
	f.Add([]byte(pixelFormat + inputs + "\x02\x00\x00\x01\x00\x00\x00\x07" + updateRequest))
	f.Add([]byte("\x02\x00\xff\xff" + keyEvent))
	f.Fuzz(func(t *testing.T, data []byte) {
		var guest bytes.Buffer
		require.Error(t, copyReadOnlyVNC(&guest, io.MultiReader(strings.NewReader("\x00"), bytes.NewReader(data))))
		for rest := guest.Bytes()[1:]; len(rest) > 0; {
			size := map[byte]int{0: 20, 2: 4, 3: 10}[rest[0]]
			require.NotZero(t, size, "message type %d", rest[0])
			if rest[0] == 2 {
				size += 4 * (int(rest[2])<<8 | int(rest[3]))
			}
			require.LessOrEqual(t, size, len(rest))
			rest = rest[size:]
		}
	})
}
