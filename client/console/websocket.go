package console

import (
	"context"
	"crypto/sha1"
	"crypto/sha256"
	"crypto/tls"
	"encoding/hex"
	"errors"
	"net"
	"net/http"
	"net/url"
	"strings"

	"github.com/coder/websocket"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// dialWebSocket connects to e.WebSocketURL. Its errors do not have the URL, which may have a ticket.
func dialWebSocket(ctx context.Context, e *driver.ConsoleEndpoint) (net.Conn, error) {
	if u, err := url.Parse(e.WebSocketURL); err != nil || u.Scheme != "wss" {
		return nil, structs.Errorf(structs.KindNotSupported, "the driver named an invalid console URL (want wss://)")
	}
	transport := &http.Transport{TLSClientConfig: pinned(e.Thumbprint)}
	defer transport.CloseIdleConnections()
	client := &http.Client{Transport: transport,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	ws, _, err := websocket.Dial(ctx, e.WebSocketURL, &websocket.DialOptions{HTTPClient: client,
		Subprotocols: []string{"binary"}})
	if failed, ok := errors.AsType[*url.Error](err); ok {
		err = failed.Err
	}
	if err != nil {
		return nil, structs.Errorf(structs.KindUnavailable, "connect to the console: %w", err)
	}
	return timedConn{websocket.NetConn(context.WithoutCancel(ctx), ws, websocket.MessageBinary)}, nil
}

// pinned accepts only the certificate with a driver.ConsoleEndpoint.Thumbprint.
func pinned(thumbprint string) *tls.Config {
	if thumbprint == "" {
		return nil
	}
	want := strings.ToLower(strings.ReplaceAll(thumbprint, ":", ""))
	return &tls.Config{InsecureSkipVerify: true, VerifyConnection: func(state tls.ConnectionState) error {
		long, short := sha256.Sum256(state.PeerCertificates[0].Raw), sha1.Sum(state.PeerCertificates[0].Raw)
		if want != hex.EncodeToString(long[:]) && want != hex.EncodeToString(short[:]) {
			return errors.New("the certificate has another thumbprint than the driver named")
		}
		return nil
	}}
}
