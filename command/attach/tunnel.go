package attach

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/coder/websocket"

	"github.com/kilonova-cloud/kilonova/internal/wait"
)

// ErrNoAnswer says that a tunnel has reached the guest's host, but not the guest.
var ErrNoAnswer = errors.New("the guest does not answer at port 22")

// Tunnel relays the session's input and output to a guest's ssh port over a WebSocket, until one side closes.
func (s *Session) Tunnel(ctx context.Context, address, token string, attempts int) error {
	ws, err := s.dialTunnel(ctx, address, token, attempts)
	if err != nil {
		return err
	}
	guest := websocket.NetConn(ctx, ws, websocket.MessageBinary)
	defer guest.Close()
	ended := make(chan error, 2)
	relay := func(to io.Writer, from io.Reader) {
		_, err := io.Copy(to, from)
		ended <- err
	}
	go relay(guest, s.In)
	go relay(s.Out, guest)
	return <-ended
}

func (s *Session) dialTunnel(ctx context.Context, address, token string, attempts int) (*websocket.Conn, error) {
	for attempt := 1; ; attempt++ {
		ws, response, err := websocket.Dial(ctx, address,
			&websocket.DialOptions{HTTPClient: s.HTTP, HTTPHeader: http.Header{"X-Auth-Token": {token}}})
		if err == nil || response == nil || response.Body == nil {
			return ws, err
		}
		if response.StatusCode != http.StatusBadGateway {
			text, _ := io.ReadAll(response.Body)
			var refusal struct{ Error struct{ Message string } }
			_ = json.Unmarshal(text, &refusal) // those of sessions are plain text
			return nil, fmt.Errorf("open the tunnel: %s: %s", response.Status,
				cmp.Or(refusal.Error.Message, strings.TrimSpace(string(text))))
		}
		if attempt >= attempts {
			return nil, ErrNoAnswer
		}
		if attempt == 1 {
			_, _ = fmt.Fprintln(s.Err, "Waiting for the guest to answer at port 22.")
		}
		if !wait.Sleep(ctx, time.Second) {
			return nil, ctx.Err()
		}
	}
}
