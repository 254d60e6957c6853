package console

import (
	"context"
	"crypto/sha1"
	"crypto/sha256"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/coder/websocket"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

func TestConsoleOnAWebSocket(t *testing.T) {
	t.Parallel()
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		ws, err := websocket.Accept(w, r, nil)
		if err != nil {
			return
		}
		conn := websocket.NetConn(r.Context(), ws, websocket.MessageBinary)
		defer conn.Close()
		_, _ = io.WriteString(conn, rfbVersion+"\x01\x01\x00\x00\x00\x00")
		_, _ = io.Copy(conn, conn)
	}))
	defer server.Close()
	address, certificate := "wss://"+server.Listener.Addr().String()+"/ticket/s3cret", server.Certificate().Raw
	open := func(address, thumbprint string) (io.ReadWriteCloser, error) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel() // the session outlives it
		return new(Dialer).Open(ctx, request("mks"),
			&driver.ConsoleEndpoint{WebSocketURL: address, Thumbprint: thumbprint})
	}
	for _, thumbprint := range []string{fmt.Sprintf("%x", sha256.Sum256(certificate)),
		strings.ReplaceAll(fmt.Sprintf("% X", sha1.Sum(certificate)), " ", ":")} {
		conn, err := open(address, thumbprint)
		require.NoError(t, err)
		send(t, conn, "keys")
		expect(t, conn, rfbVersion+"\x01keys")
		require.NoError(t, conn.Close())
	}
	for why, wrong := range map[string][2]string{"another thumbprint": {address, "00"}, "x509": {address, ""},
		"want wss": {strings.Replace(address, "wss", "ws", 1), ""}} {
		_, err := open(wrong[0], wrong[1])
		require.ErrorContains(t, err, why)
		require.NotContains(t, err.Error(), "s3cret")
	}
}
