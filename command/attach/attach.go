// Package attach connects a terminal to the serial console of an instance, and VNC viewers to its screen.
package attach

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"strings"
	"time"

	"github.com/coder/websocket"
	"golang.org/x/term"

	"github.com/kilonova-cloud/kilonova/api"
)

// EscapeKey is Ctrl-], which leaves the console.
const EscapeKey = 0x1d

// Session has what Run and Listen need.
type Session struct {
	API      *api.Client
	HTTP     *http.Client // for the WebSocket
	In       io.Reader    // in raw mode while Run runs, if it is a terminal
	Out, Err io.Writer
	ReadOnly bool
}

// Run connects to the serial console of the instance with an id. It returns nil after EscapeKey or
// when ctx ends, and an error with the reason if the server ends the session.
func (s *Session) Run(ctx context.Context, id string) error {
	address, revoke, err := s.create(ctx, id, "serial")
	if err != nil {
		return err
	}
	defer revoke()
	ws, err := s.dial(ctx, address)
	if err != nil {
		return err
	}
	defer func() { _ = ws.CloseNow() }()
	if s.ReadOnly {
		_, _ = fmt.Fprintln(s.Err, "Connected, read-only. Ctrl-] leaves.")
	} else {
		_, _ = fmt.Fprintln(s.Err, "Connected. Press Enter for a prompt. Ctrl-] leaves.")
	}
	defer fmt.Fprintln(s.Err) // the guest's last line may be unfinished
	if file, ok := s.In.(*os.File); ok && term.IsTerminal(int(file.Fd())) {
		before, err := term.MakeRaw(int(file.Fd()))
		if err != nil {
			return fmt.Errorf("set the terminal to raw mode: %w", err)
		}
		defer func() { _ = term.Restore(int(file.Fd()), before) }()
		defer enableEscapeSequences(s.Out)()
	}
	ctx, leave := context.WithCancel(ctx)
	defer leave()
	go func() { // may outlive the command, because a read of the terminal cannot be interrupted
		if s.In != nil && sendKeys(ctx, ws, s.In) {
			// The answer to a ping shows that the server has read the last keys.
			defer time.AfterFunc(time.Second, leave).Stop()
			_ = ws.Ping(ctx)
			leave()
		}
	}()
	return printConsole(ctx, s.Out, ws)
}

// create returns the URL of a new console's WebSocket, and the function that revokes it.
func (s *Session) create(ctx context.Context, id, protocol string) (address string, revoke func(), err error) {
	console, err := s.API.CreateConsole(ctx, id, api.ConsoleRequest{Protocol: protocol, ReadOnly: s.ReadOnly})
	if err != nil {
		return "", nil, err
	}
	return console.WebSocketURL, func() { // if this fails, the token expires
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 3*time.Second)
		defer cancel()
		_ = s.API.RevokeConsole(ctx, id, console.ID)
	}, nil
}

// dial opens a console's WebSocket on the agent of the API client. The URL may name a proxy
// for browsers, which this machine need not reach or trust.
func (s *Session) dial(ctx context.Context, address string) (*websocket.Conn, error) {
	to, err := url.Parse(address)
	if err != nil {
		return nil, errors.New("the server sent an invalid console URL")
	}
	ws, response, err := websocket.Dial(ctx, s.API.Address()+to.RequestURI(), &websocket.DialOptions{
		HTTPClient: s.HTTP, Subprotocols: []string{"binary"}})
	var failed *url.Error
	switch {
	case err == nil:
		ws.SetReadLimit(1 << 20)
		return ws, nil
	case response != nil && response.StatusCode == http.StatusForbidden && response.ContentLength == 0:
		return nil, fmt.Errorf("open the console: %s: its URL is invalid, expired or revoked", response.Status)
	case response != nil && response.Body != nil:
		text, _ := io.ReadAll(response.Body)
		return nil, fmt.Errorf("open the console: %s: %s", response.Status, strings.TrimSpace(string(text)))
	case errors.As(err, &failed):
		err = failed.Err // without the URL, which has the token
	}
	return nil, fmt.Errorf("open the console: %w", err)
}

// sendKeys sends the input until it ends or has the escape key, and reports the latter.
func sendKeys(ctx context.Context, ws *websocket.Conn, in io.Reader) (escaped bool) {
	buf := make([]byte, 4096)
	for {
		n, err := in.Read(buf)
		keys, _, escaped := bytes.Cut(buf[:n], []byte{EscapeKey})
		if len(keys) > 0 && ws.Write(ctx, websocket.MessageBinary, keys) != nil || escaped || err != nil {
			return escaped
		}
	}
}

// printConsole prints the guest's output. It returns nil when ctx ends.
func printConsole(ctx context.Context, out io.Writer, ws *websocket.Conn) error {
	for {
		_, data, err := ws.Read(ctx)
		var closed websocket.CloseError
		switch {
		case ctx.Err() != nil:
			return nil
		case errors.As(err, &closed):
			return fmt.Errorf("console closed: %s", closed.Reason)
		case err != nil:
			return fmt.Errorf("connection to the console lost: %w", err)
		}
		if _, err := out.Write(data); err != nil {
			return err
		}
	}
}
