package membership

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"time"

	"golang.org/x/net/netutil"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt/gate"
	"github.com/kilonova-cloud/kilonova/internal/wait"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// The agent accepts libvirt's TLS connections in place of libvirtd, and passes them through a gate. libvirtd could
// learn of other CAs only by a reload, which frees the credentials of the handshakes that are going on, and so can
// crash it.

const (
	maxMigrationConnections = 256
	handshakeTimeout        = 10 * time.Second
	// trustInterval is the time between two looks at whether the other host of a connection is still trusted.
	trustInterval = time.Second
	// answerTimeout is how long a connection that ends waits for libvirt's answers. A source that misses the one to
	// its last request resumes a guest that the destination has started.
	answerTimeout = 10 * time.Second
	// admitted is the byte by which libvirt tells a client that it accepts its certificate.
	admitted = "\x01"
)

// serve passes the connections of trusted hosts on to libvirt, until ctx ends.
func (c *Migration) serve(ctx context.Context, l net.Listener) {
	var open sync.WaitGroup
	defer open.Wait()
	l = netutil.LimitListener(l, maxMigrationConnections)
	context.AfterFunc(ctx, func() { _ = l.Close() })
	for ctx.Err() == nil {
		conn, err := l.Accept()
		if err != nil { // the process may be out of descriptors
			wait.Sleep(ctx, time.Second)
			continue
		}
		open.Go(func() {
			defer func() { _ = conn.Close() }()
			if peer := c.admit(ctx, conn); peer != nil {
				c.forward(ctx, peer)
			}
		})
	}
}

// admit returns the connection of a trusted host, or nil.
func (c *Migration) admit(ctx context.Context, conn net.Conn) *tls.Conn {
	files := c.Dir.libvirt()
	own, err := tls.LoadX509KeyPair(files.certs[1], files.keys[1])
	if err == nil {
		config := &tls.Config{Certificates: []tls.Certificate{own}, ClientAuth: tls.RequireAndVerifyClientCert,
			ClientCAs: x509.NewCertPool(), SessionTicketsDisabled: true}
		for _, authority := range files.trusted() {
			config.ClientCAs.AddCert(authority)
		}
		ctx, cancel := context.WithTimeout(ctx, handshakeTimeout)
		defer cancel()
		peer := tls.Server(conn, config)
		if err = peer.HandshakeContext(ctx); err == nil {
			return peer
		}
	}
	// Host checks connect, too. The source of a migration reports its failure.
	c.Member.cfg.Logger.Debug("refused a connection for live migration", "from", conn.RemoteAddr(), "error", err)
	return nil
}

// forward connects a host to libvirt until one of them closes, the host is not trusted any more, or ctx ends.
func (c *Migration) forward(ctx context.Context, peer *tls.Conn) {
	closed, end := context.WithCancel(context.WithoutCancel(ctx))
	defer end()
	var libvirtd net.Conn
	host, err := c.Libvirt()
	if err == nil {
		libvirtd, err = host.Dial(ctx)
	}
	if err != nil {
		c.Member.cfg.Logger.Warn("cannot pass a live migration on to libvirt", "error", err)
		return
	}
	defer func() { _ = libvirtd.Close() }()
	if _, err := io.WriteString(peer, admitted); err != nil {
		return
	}
	go func() {
		c.gateFor(peer, host, libvirtd).Relay()
		end()
	}()
	issuer := peer.ConnectionState().VerifiedChains[0][1]
	isIssuer := func(c *x509.Certificate) bool { return bytes.Equal(c.RawTBSCertificate, issuer.RawTBSCertificate) }
	for ctx.Err() == nil && slices.ContainsFunc(c.Dir.libvirt().trusted(), isIssuer) {
		if !wait.Sleep(closed, trustInterval) {
			return
		}
	}
	_ = peer.SetReadDeadline(time.Now()) // no further requests
	wait.Sleep(closed, answerTimeout)
}

// gateFor returns the gate of a connection, which passes only the guests that the servers expect from the peer.
func (c *Migration) gateFor(peer *tls.Conn, host Libvirt, libvirtd net.Conn) *gate.Gate {
	source := structs.HostID(peer.ConnectionState().PeerCertificates[0].Subject.CommonName)
	return &gate.Gate{Source: peer, Libvirtd: libvirtd, Log: c.Member.cfg.Logger.With("from", peer.RemoteAddr()),
		Permits: func(id string) (*gate.Permit, error) {
			if c.trust.sourceOf(structs.InstanceID(id)) != source {
				return nil, fmt.Errorf("it does not expect the instance %.50q from host %s", id, source)
			}
			return host.Permit(id)
		},
		TrustingSource: func(start func()) error { return c.trust.whileOnly(c.Dir, source, start) },
	}
}
