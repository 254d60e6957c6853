package rpc

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"io"
	"net"
	"os"
	"slices"
	"time"

	"github.com/hashicorp/yamux"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Servers of other regions call the same port, but begin with byteRegion, before TLS. Such a connection goes to
// a second Server with its own methods and without Raft, and their CAs never enter the pool of the cluster.

// Trust returns the CA certificates of the other regions in DER, by their names.
type Trust func() map[string][][]byte

const (
	// A session between regions sends a ping after regionPing of silence, and ends after regionSilence.
	regionPing    = 500 * time.Millisecond
	regionSilence = 3500 * time.Millisecond
)

// Regions returns the server for the calls of other regions. It must be called before Serve, and ends with s.
func (s *Server) Regions(trust Trust) *Server {
	s.regions = NewServerOn(s.listener, s.tls, s.logger)
	s.regions.trust = trust
	return s.regions
}

// Regions returns a pool for the calls of the region own to others. The caller must close it.
func (p *Pool) Regions(own string, trust Trust) *Pool {
	regions := NewPool(p.tls)
	regions.dialer, regions.region, regions.trust = p.dialer, own, trust
	return regions
}

type regionKey struct{}

// CallerRegion returns the region whose call a handler of Server.Regions serves.
func CallerRegion(ctx context.Context) string {
	region, _ := ctx.Value(regionKey{}).(string)
	return region
}

// CAs returns the certificates that the cluster trusts in DER, and the Fingerprint of the one that has signed this
// agent's. t may be nil.
func (t *TLS) CAs() (all [][]byte, pin string) {
	if t == nil {
		return nil, ""
	}
	p := t.pair.Load()
	chain := p.regions.Certificates[0].Certificate
	return p.cas, Fingerprint(chain[len(chain)-1])
}

// regionsConfig serves both ends of a connection. Its chain ends with the CA, for callers that know only a pin.
func regionsConfig(cert tls.Certificate, pool *x509.CertPool) *tls.Config {
	var own []*x509.Certificate
	for _, der := range cert.Certificate {
		if c, err := x509.ParseCertificate(der); err == nil {
			own = append(own, c)
		}
	}
	if chain, err := chainOf(pool, own); err == nil {
		cert.Certificate = nil
		for _, c := range chain {
			cert.Certificate = append(cert.Certificate, c.Raw)
		}
	}
	return &tls.Config{MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{cert},
		ClientAuth: tls.RequestClientCert, InsecureSkipVerify: true} // Trust.peerOf verifies the other end
}

func certificatesIn(text []byte) (all [][]byte) {
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if block.Type == "CERTIFICATE" {
			all = append(all, block.Bytes)
		}
	}
	return all
}

var errForeign = structs.Errorf(structs.KindForbidden,
	"the certificate is not that of a server in a region of this federation")

// peerOf returns the region whose CA has signed the server's certificate at the other end, with the Fingerprint of
// that CA as the key. Without TLS it returns no region.
func (t Trust) peerOf(conn net.Conn) (Identity, error) {
	secure, ok := conn.(*tls.Conn)
	if !ok {
		return Identity{Server: true}, nil
	}
	certs := secure.ConnectionState().PeerCertificates
	if len(certs) == 0 || !IdentityOf(certs[0]).Server {
		return Identity{}, errForeign
	}
	for region, cas := range t() { // order-free: no two regions have the same CA
		pool := x509.NewCertPool()
		for _, der := range cas {
			if ca, err := x509.ParseCertificate(der); err == nil {
				pool.AddCert(ca)
			}
		}
		if chain, err := chainOf(pool, certs); err == nil {
			return Identity{Server: true, Region: region, Key: Fingerprint(chain[len(chain)-1].Raw)}, nil
		}
	}
	return Identity{}, errForeign
}

// accepts reports whether the peer's region and CA are still in the federation.
func (t Trust) accepts(peer Identity) bool {
	cas, known := t()[peer.Region]
	signed := func(ca []byte) bool { return Fingerprint(ca) == peer.Key }
	return known && (peer.Key == "" || slices.ContainsFunc(cas, signed))
}

// serveRegion serves a connection after its byteRegion.
func (s *Server) serveRegion(conn net.Conn) {
	if s.tls != nil {
		conn = tls.Server(conn, s.tls.pair.Load().regions)
	}
	var first [1]byte
	if _, err := io.ReadFull(conn, first[:]); err != nil {
		s.logRefusal(conn, "TLS handshake with another region failed", "error", err)
		return
	}
	_ = conn.SetDeadline(time.Time{})
	if first[0] == byteJoin && s.join != nil {
		s.serveJoin(conn)
	} else if peer, err := s.trust.peerOf(conn); err != nil || first[0] != byteRPC {
		s.logRefusal(conn, "connection of another region refused", "first_byte", first[0], "error", err)
	} else {
		s.serveSession(conn, peer)
	}
}

// beginRegion turns a new connection into one between regions.
func (p *Pool) beginRegion(conn net.Conn, verify func(*tls.Conn) error) (net.Conn, error) {
	_ = conn.SetDeadline(time.Now().Add(handshakeTimeout))
	defer func() { _ = conn.SetDeadline(time.Time{}) }()
	if _, err := conn.Write([]byte{byteRegion}); err != nil || p.tls == nil {
		return conn, err
	}
	secure := tls.Client(conn, p.tls.pair.Load().regions)
	if err := secure.Handshake(); err != nil {
		return conn, err
	}
	return secure, verify(secure)
}

// JoinRegion is Join for a server of another region. p is a result of Pool.Regions.
func JoinRegion[Resp any](ctx context.Context, p *Pool, addr, pin string, req any) (*Resp, error) {
	return join[Resp](ctx, p.dialer, addr, req, func(raw net.Conn) (net.Conn, error) {
		return p.beginRegion(raw, func(c *tls.Conn) error { return verifyPinned(pin, c.ConnectionState()) })
	})
}

// watchRegion ends a session when its link is silent, or when trusted is false.
func (m *mux) watchRegion(trusted func() bool) {
	tick := time.NewTicker(regionPing)
	defer tick.Stop()
	for silent := time.Duration(0); silent < regionSilence && trusted(); {
		heard := m.conn.received.Load()
		select {
		case <-tick.C:
		case <-m.CloseChan():
			return
		}
		// Ticks are counted, so that a pause of this process is no silence.
		if silent += regionPing; m.conn.received.Load() != heard {
			silent = 0
		} else if silent == regionPing {
			go func() { _, _ = m.Ping() }() // its answer ends the silence
		}
	}
	if secure, ok := m.conn.Conn.(*tls.Conn); ok {
		_ = secure.NetConn().Close() // TLS would wait to send its last message
	}
	_ = m.Close()
}

// HandleConn registers a method whose calls are streams of bytes. It is for Server.Regions.
func HandleConn(s *Server, method string, f func(ctx context.Context, conn net.Conn)) {
	s.register(method, &handler{who: ServerOnly, conn: f})
}

// OpenConn calls a method of HandleConn. The caller must end ctx, which closes the connection.
func (p *Pool) OpenConn(ctx context.Context, addr, method string) (net.Conn, error) {
	first, err := p.head(ctx, method)
	if err != nil {
		return nil, err
	}
	conn, err := p.open(ctx, addr, first)
	if err != nil {
		return nil, err
	}
	return streamConn{conn, conn}, nil
}

// streamConn is a stream whose first bytes may have been read into a buffer.
type streamConn struct {
	*yamux.Stream
	r io.Reader
}

func (c streamConn) Read(p []byte) (int, error) {
	n, err := c.r.Read(p)
	if errors.Is(err, yamux.ErrTimeout) {
		err = os.ErrDeadlineExceeded
	}
	return n, err
}

// peekedConn is a connection whose first byte has been read.
type peekedConn struct {
	net.Conn
	first []byte
}

func (c *peekedConn) Read(p []byte) (int, error) {
	if n := copy(p, c.first); n > 0 {
		c.first = nil
		return n, nil
	}
	return c.Conn.Read(p)
}
