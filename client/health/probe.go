package health

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"net/textproto"
	"os"
	"regexp"
	"syscall"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// maxAnswer is the number of bytes that a check reads of an HTTP answer.
const maxAnswer = 4 << 10

// Dialer opens a TCP connection in a network. Its error is KindUnavailable if it could not try.
type Dialer func(ctx context.Context, network structs.NetworkID, to netip.AddrPort) (net.Conn, error)

// Connect returns the probe of real guests. It makes one connection, so it follows no redirect and uses
// no proxy. Its failures have no text of the guest or about the host.
func Connect(dial Dialer) Probe {
	return func(ctx context.Context, t Target, c networks.Check) (string, error) {
		if !t.Address.IsValid() {
			return "the port has no address", nil
		}
		to := netip.AddrPortFrom(t.Address, uint16(c.Port))
		conn, err := dial(ctx, t.NetworkID, to)
		if structs.IsKind(err, structs.KindUnavailable) {
			return "", err
		}
		if err != nil {
			return describe(ctx, c, err, "cannot connect"), nil
		}
		defer func() { _ = conn.Close() }()
		defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
		return converse(ctx, conn, to, c), nil
	}
}

// converse returns the failure of a check on an open connection, or "".
func converse(ctx context.Context, conn net.Conn, to netip.AddrPort, c networks.Check) string {
	if c.TLS {
		secure := tls.Client(conn, &tls.Config{InsecureSkipVerify: true}) // the address identifies the guest
		if err := secure.Handshake(); err != nil {
			return describe(ctx, c, err, "TLS handshake failed")
		}
		conn = secure
	}
	if c.Path == "" {
		return ""
	}
	request, err := http.NewRequest(http.MethodGet, "http://"+to.String()+c.Path, nil)
	if err != nil {
		return "invalid path"
	}
	request.Close = true
	request.Header.Set("User-Agent", "kilonova-check")
	if err := request.Write(conn); err != nil {
		return describe(ctx, c, err, "connection closed")
	}
	answer := bufio.NewReader(io.LimitReader(conn, maxAnswer))
	if _, err := answer.Peek(1); err != nil {
		return describe(ctx, c, err, "connection closed")
	}
	status, err := readStatus(textproto.NewReader(answer))
	if err != nil {
		return describe(ctx, c, err, "the answer is not HTTP")
	}
	_, _ = io.Copy(io.Discard, answer) // unread data would reset the connection, which servers log
	if status[0] != '2' {
		return "status " + status
	}
	return ""
}

var statusLine = regexp.MustCompile(`^HTTP/1\.[01] +([1-5]\d\d)( |$)`)

// readStatus returns the three digits of the final status. http.ReadResponse would need all headers,
// which may be longer than maxAnswer.
func readStatus(r *textproto.Reader) (string, error) {
	for {
		line, err := r.ReadLine()
		if err != nil {
			return "", err
		}
		found := statusLine.FindStringSubmatch(line)
		if found == nil {
			return "", errors.New("no status line")
		}
		if found[1][0] != '1' {
			return found[1], nil
		}
		if _, err := r.ReadMIMEHeader(); err != nil {
			return "", err
		}
	}
}

// describe returns the failure for an error. It is the same for each attempt, because a new text is reported.
func describe(ctx context.Context, c networks.Check, err error, otherwise string) string {
	errno, fromKernel := errors.AsType[syscall.Errno](err)
	switch {
	case ctx.Err() != nil || errors.Is(err, context.DeadlineExceeded) || errors.Is(err, os.ErrDeadlineExceeded):
		return fmt.Sprint("no answer within ", c.Timeout)
	case fromKernel:
		return errno.Error()
	}
	return otherwise
}
