package rpc

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"sync/atomic"
)

// TLSFiles has the names of PEM files: the cluster's CA certificate, and this agent's certificate
// and key.
type TLSFiles struct {
	CA, Cert, Key string
	// ServerName is the DNS name that a called server's certificate must have, for example
	// "server.RegionOne.kilonova". "" accepts every certificate of the CA.
	ServerName string
	// VerifyHostID makes a client's certificate without host ids valid for no host instead of all.
	VerifyHostID bool
}

// TLS has an agent's configuration for mutual TLS. Reload may be called while it is in use.
type TLS struct{ pair atomic.Pointer[tlsPair] }

// tlsPair has the configurations for incoming connections (in), for calls to servers (out), and for
// calls to any agent (anyOut).
type tlsPair struct {
	in, out, anyOut *tls.Config
	verifyHostID    bool
	regions         *tls.Config // see regionsConfig
	cas             [][]byte
}

// NewTLS returns a configuration from the given files.
func NewTLS(f TLSFiles) (*TLS, error) {
	t := &TLS{}
	return t, t.Reload(f)
}

// Reload reads the files again for new connections. On an error the previous certificates stay in
// use.
func (t *TLS) Reload(f TLSFiles) error {
	pem, err := os.ReadFile(f.CA)
	if err != nil {
		return fmt.Errorf("tls: cannot read the CA certificate: %w", err)
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(pem) {
		return fmt.Errorf("tls: no PEM certificate in %s", f.CA)
	}
	cert, err := tls.LoadX509KeyPair(f.Cert, f.Key)
	if err != nil {
		return fmt.Errorf("tls: cannot load certificate and key: %w", err)
	}
	in := &tls.Config{MinVersion: tls.VersionTLS12, Certificates: []tls.Certificate{cert}, ClientCAs: pool,
		ClientAuth: tls.RequireAndVerifyClientCert}
	anyOut := &tls.Config{MinVersion: tls.VersionTLS12, Certificates: []tls.Certificate{cert}, RootCAs: pool,
		InsecureSkipVerify: true, // skips only the name check: VerifyConnection checks the chain
		VerifyConnection:   func(cs tls.ConnectionState) error { return verifyChain(pool, cs) }}
	out := anyOut
	if f.ServerName != "" {
		out = &tls.Config{MinVersion: tls.VersionTLS12, Certificates: []tls.Certificate{cert}, RootCAs: pool,
			ServerName: f.ServerName}
	}
	if cert.Leaf != nil && IdentityOf(cert.Leaf).Server {
		out.NextProtos = []string{serverProtocol}
	}
	t.pair.Store(&tlsPair{in, out, anyOut, f.VerifyHostID, regionsConfig(cert, pool), certificatesIn(pem)})
	return nil
}

// verifyChain checks that a certificate was issued by the CA, whatever its name is.
func verifyChain(pool *x509.CertPool, cs tls.ConnectionState) error {
	_, err := chainOf(pool, cs.PeerCertificates)
	return err
}

// chainOf returns the certificates from the first of certs to a CA in the pool.
func chainOf(pool *x509.CertPool, certs []*x509.Certificate) ([]*x509.Certificate, error) {
	opts := x509.VerifyOptions{Roots: pool, Intermediates: x509.NewCertPool()}
	for _, c := range certs[1:] {
		opts.Intermediates.AddCert(c)
	}
	chains, err := certs[0].Verify(opts)
	if err != nil {
		return nil, err
	}
	return chains[0], nil
}

// incoming returns the configuration for a new connection. With join, the caller may have no
// certificate.
func (t *TLS) incoming(join bool) *tls.Config {
	in := t.pair.Load().in
	if join {
		in = in.Clone()
		in.ClientAuth = tls.VerifyClientCertIfGiven
	}
	return in
}

func (t *TLS) outgoing(anyAgent bool) *tls.Config {
	if anyAgent {
		return t.pair.Load().anyOut
	}
	return t.pair.Load().out
}
