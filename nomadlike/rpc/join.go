package rpc

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"net"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// A caller without a certificate gets no session. It can send one request, within these limits.
const (
	maxJoinBytes = 256 << 10
	joinTimeout  = 30 * time.Second
)

// HandleJoin registers the handler of Join, the only call that needs no certificate.
func HandleJoin[Req, Resp any](s *Server, f func(ctx context.Context, req *Req) (*Resp, error)) {
	s.join = func(ctx context.Context, r *bufio.Reader) (any, error) {
		req := new(Req)
		if err := clientRequest.readFrame(r, req); err != nil {
			return nil, structs.Errorf(structs.KindInvalid, "cannot decode the request to join: %w", err)
		}
		return f(ctx, req)
	}
}

func (s *Server) serveJoin(conn net.Conn) {
	_ = conn.SetDeadline(time.Now().Add(joinTimeout))
	ctx, cancel := context.WithTimeout(s.ctx, joinTimeout)
	defer cancel()
	var value any
	err := s.guard("Join", func() (err error) {
		value, err = s.join(ctx, bufio.NewReader(io.LimitReader(conn, maxJoinBytes)))
		return err
	})
	if err != nil {
		s.logRefusal(conn, "join refused", "error", err)
	}
	w := bufio.NewWriter(conn)
	if writeFrames(w, replyOf(err)) == nil && err == nil {
		_ = writeFrames(w, value)
	}
	_ = w.Flush()
}

// Join sends req to addr, after the agent there has shown a server's certificate from the CA whose
// certificate has the Fingerprint pin.
func Join[Resp any](ctx context.Context, addr, pin string, req any) (*Resp, error) {
	return join[Resp](ctx, dialTCP, addr, req, func(raw net.Conn) (net.Conn, error) {
		return tls.Client(raw, &tls.Config{MinVersion: tls.VersionTLS13,
			InsecureSkipVerify: true, // VerifyConnection checks the chain and the role
			VerifyConnection:   func(cs tls.ConnectionState) error { return verifyPinned(pin, cs) }}), nil
	})
}

func join[Resp any](ctx context.Context, dial Dialer, addr string, req any,
	secure func(net.Conn) (net.Conn, error)) (*Resp, error) {
	ctx, cancel := context.WithTimeout(ctx, joinTimeout)
	defer cancel()
	raw, err := dial(ctx, addr)
	if err != nil {
		return nil, unavailable(addr, err)
	}
	context.AfterFunc(ctx, func() { _ = raw.Close() })
	conn, err := secure(raw)
	if err != nil {
		return nil, unavailable(addr, err)
	}
	r, w := bufio.NewReader(conn), bufio.NewWriter(conn)
	_ = w.WriteByte(byteJoin) // Flush returns the error
	var reply replyHeader
	if err = writeFrames(w, req); err == nil {
		err = w.Flush()
	}
	if err == nil {
		err = fromServer.readFrame(r, &reply)
	}
	resp := new(Resp)
	if err == nil && !reply.Failed {
		err = fromServer.readFrame(r, resp)
	}
	if err != nil {
		return nil, unavailable(addr, err)
	}
	return resp, reply.err()
}

func verifyPinned(pin string, cs tls.ConnectionState) error {
	root := cs.PeerCertificates[len(cs.PeerCertificates)-1]
	if Fingerprint(root.Raw) != pin || !IdentityOf(cs.PeerCertificates[0]).Server {
		return errors.New("it is not a server of the cluster that issued the token")
	}
	pool := x509.NewCertPool()
	pool.AddCert(root)
	return verifyChain(pool, cs)
}
