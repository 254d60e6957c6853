package rpc

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"net"
	"net/url"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Identity is what a certificate proves about an agent. The zero value proves nothing.
type Identity struct {
	// Server is set for a server's certificate, for this process, and for every agent without TLS.
	Server bool             `codec:"s,omitempty"`
	Hosts  []structs.HostID `codec:"h,omitempty"`
	// AnyHost is set for a client's certificate without host ids, unless TLSFiles.VerifyHostID is.
	AnyHost bool   `codec:"a,omitempty"`
	Key     string `codec:"k,omitempty"` // Fingerprint of the public key
	Region  string `codec:"-"`           // of a server of another region
}

// ActsFor returns KindForbidden unless the agent may act for the host. Servers may act for every
// host, because they can write the whole state anyway.
func (i Identity) ActsFor(host structs.HostID) error {
	if i.Server || i.AnyHost || slices.Contains(i.Hosts, host) {
		return nil
	}
	return structs.Errorf(structs.KindForbidden, "the agent's certificate is not valid for host %q", host)
}

// HostURI returns the subject alternative name by which a certificate names a host.
func HostURI(id structs.HostID) *url.URL {
	return &url.URL{Scheme: "kilonova", Host: "host", Path: "/" + string(id)}
}

// Fingerprint returns the SHA-256 of data in hexadecimal.
func Fingerprint(data []byte) string {
	sum := sha256.Sum256(data)
	return hex.EncodeToString(sum[:])
}

// IdentityOf reads a certificate that the caller has verified.
func IdentityOf(cert *x509.Certificate) Identity {
	has := func(role string) bool {
		return slices.ContainsFunc(cert.DNSNames, func(n string) bool { return strings.HasPrefix(n, role+".") })
	}
	i := Identity{Server: has("server"), Key: Fingerprint(cert.RawSubjectPublicKeyInfo)}
	for _, u := range cert.URIs {
		if id, ok := strings.CutPrefix(u.String(), HostURI("").String()); ok {
			i.Hosts = append(i.Hosts, structs.HostID(id))
		}
	}
	i.AnyHost = len(i.Hosts) == 0 && (has("client") || !has("cli"))
	return i
}

// peerOf returns the other end of a connection after the handshake, and false if it has shown no
// certificate. t may be nil.
func (t *TLS) peerOf(conn net.Conn) (Identity, bool) {
	if t == nil {
		return Identity{Server: true}, true
	}
	certs := conn.(*tls.Conn).ConnectionState().PeerCertificates
	if len(certs) == 0 {
		return Identity{}, false
	}
	i := IdentityOf(certs[0])
	i.AnyHost = i.AnyHost && !t.pair.Load().verifyHostID
	return i, true
}

// hostCall is in the context of a handler whose caller is not a server.
type hostCall struct {
	method string
	caller Identity
}

type (
	hostCallKey struct{}
	calleeKey   struct{}
)

// Caller returns the agent whose call a handler serves. If a server has forwarded the call, that is
// still the agent that made it.
func Caller(ctx context.Context) Identity {
	if c, ok := ctx.Value(hostCallKey{}).(*hostCall); ok {
		return c.caller
	}
	return Identity{Server: true}
}

// forwardedFor returns the original caller if a handler calls its own method on another agent.
func forwardedFor(ctx context.Context, method string) *Identity {
	if c, ok := ctx.Value(hostCallKey{}).(*hostCall); ok && c.method == method {
		return &c.caller
	}
	return nil
}

// VerifyCallee returns a context whose calls send nothing to an agent that check refuses.
func VerifyCallee(ctx context.Context, check func(Identity) error) context.Context {
	return context.WithValue(ctx, calleeKey{}, check)
}

func checkCallee(ctx context.Context, callee Identity) error {
	if check, ok := ctx.Value(calleeKey{}).(func(Identity) error); ok {
		return check(callee)
	}
	return nil
}

// rule decides on the requests that agents other than servers send to a method.
type rule struct {
	newRequest func() any
	check      func(ctx context.Context, req any) error
}

// Authorize sets the rule of a method that was registered with AnyAgent. Without a rule only servers
// can call it. For all other callers, check runs before the handler, with the request or the first
// value of the stream.
func Authorize[Req any](s *Server, method string, check func(ctx context.Context, caller Identity, req *Req) error) {
	h := s.methods[method]
	if h == nil || h.who != AnyAgent {
		panic("rpc: rule for a method that is not registered with AnyAgent: " + method)
	}
	h.rule = &rule{
		newRequest: func() any { return new(Req) },
		check:      func(ctx context.Context, req any) error { return check(ctx, Caller(ctx), req.(*Req)) },
	}
}

// Methods returns the sorted names of the methods that were registered with who.
func (s *Server) Methods(who Peer) (names []string) {
	for name, h := range s.methods {
		if h.who == who {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// authorize applies the method's rule to a unary call.
func (h *handler) authorize(ctx context.Context, req any) error {
	if Caller(ctx).Server {
		return nil
	}
	return h.rule.check(ctx, req)
}

// runStream applies the method's rule to the first value, and then runs the handler.
func (h *handler) runStream(ctx context.Context, st Stream) error {
	if Caller(ctx).Server {
		return h.stream(ctx, st)
	}
	req := h.rule.newRequest()
	if err := st.Recv(req); err != nil {
		return err
	}
	if err := h.rule.check(ctx, req); err != nil {
		return err
	}
	return h.stream(ctx, &peekedStream{st, req})
}

// peekedStream is a stream whose first value has been received already.
type peekedStream struct {
	Stream
	first any
}

func (s *peekedStream) Recv(v any) error {
	if first := s.first; first != nil {
		s.first = nil
		return assign(v, first)
	}
	return s.Stream.Recv(v)
}
