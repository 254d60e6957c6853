package audit

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"strconv"
	"time"
)

// syslog writes the traditional format (RFC 3164), which journald and every syslog daemon read. The
// standard library's client has no timeouts, and does not build on Windows.
type syslog struct {
	network, address string
	conn             net.Conn // nil after an error
}

// NewSyslog returns a sink for udp://HOST:PORT, tcp://HOST:PORT or unix:///dev/log.
func NewSyslog(address string) (Sink, error) {
	u, err := url.Parse(address)
	switch {
	case err == nil && u.Scheme == "unix" && u.Host == "" && u.Path != "":
		return &syslog{network: "unixgram", address: u.Path}, nil
	case err == nil && (u.Scheme == "udp" || u.Scheme == "tcp") && isPort(u.Port()):
		return &syslog{network: u.Scheme, address: u.Host}, nil
	}
	return nil, fmt.Errorf("invalid address %q (want udp://HOST:PORT, tcp://HOST:PORT or unix:///dev/log)", address)
}

func isPort(text string) bool {
	n, err := strconv.ParseUint(text, 10, 16)
	return err == nil && n > 0
}

func (*syslog) Name() string { return "syslog" }

// priority is the facility authpriv with the severity notice.
const priority = 10<<3 | 5

func (s *syslog) Send(ctx context.Context, records [][]byte) (err error) {
	if s.conn != nil && s.network == "tcp" && closedByPeer(s.conn) {
		s.Close()
	}
	if s.conn == nil {
		if s.conn, err = new(net.Dialer).DialContext(ctx, s.network, s.address); err != nil {
			return err
		}
	}
	conn := s.conn
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	for _, r := range records {
		if _, err := fmt.Fprintf(conn, "<%d>%s kilonova-audit: %s\n", priority, time.Now().Format(time.Stamp),
			r); err != nil {
			s.Close()
			return err
		}
	}
	return nil
}

// closedByPeer reports whether the daemon has closed the connection. One more write would succeed,
// and be lost.
func closedByPeer(c net.Conn) bool {
	_ = c.SetReadDeadline(time.Now().Add(time.Millisecond)) // with an earlier one, Read would not look
	_, err := c.Read(make([]byte, 1))
	return err != nil && !errors.Is(err, os.ErrDeadlineExceeded)
}

func (s *syslog) Close() {
	if s.conn != nil {
		_ = s.conn.Close()
		s.conn = nil
	}
}
