package config

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net/http"
	"os"
	"time"
)

// TLS is the tls block. The files were loaded once and fit together.
type TLS struct {
	// Mutual TLS between agents with certificates that the cluster [issues and renews](security.md). It
	// is on for an agent that joins with a token, for the first server of a new cluster if that
	// listens beyond loopback without `rpc` or `insecure`, and at all later starts of these agents.
	Auto bool `hcl:"auto,optional" unset:"see the text"`
	// Lifetime of the certificates that this server issues with `auto`. Agents renew them after a
	// third of it.
	CertTTL time.Duration `hcl:"cert_ttl,optional" default:"8760h" min:"1m"`
	// Additional DNS names and IP addresses in this server's certificate with `auto`, for example a
	// load balancer's.
	Names []string `hcl:"names,optional"`
	// Serve HTTPS. Without it a server listens beyond loopback only with `insecure`.
	HTTP bool `hcl:"http,optional" unset:"true with auto, except with -dev on loopback"`
	// Mutual TLS between agents with your own certificates: both sides need one of the cluster's
	// CA. It is the same on every agent.
	RPC bool `hcl:"rpc,optional"`
	// Absolute path of the CA's certificate in PEM. Required with `rpc` and with
	// `verify_https_client`.
	CAFile string `hcl:"ca_file,optional" reload:"true"`
	// Absolute path of this agent's certificate in PEM. Required with `rpc` or `http`. With `auto` it
	// is optional, and used for HTTPS only.
	CertFile string `hcl:"cert_file,optional" reload:"true"`
	// Absolute path of the certificate's key in PEM. Required with `cert_file`.
	KeyFile string `hcl:"key_file,optional" reload:"true"`
	// Absolute path of a [second certificate](api-address.md#a-certificate-that-browsers-trust)
	// in PEM, for HTTPS clients that ask for one of its DNS names. All others get the usual one.
	PublicCertFile string `hcl:"public_cert_file,optional" reload:"true"`
	// Absolute path of that certificate's key in PEM. Required with `public_cert_file`.
	PublicKeyFile string `hcl:"public_key_file,optional" reload:"true"`
	// Require HTTPS clients to have a certificate of the CA.
	VerifyHTTPSClient bool `hcl:"verify_https_client,optional"`
	// Require the certificate of a server to have the name `server.REGION.kilonova`, so that nobody
	// can impersonate a server with the stolen certificate of a client. Always on with `auto`.
	VerifyServerHostname bool `hcl:"verify_server_hostname,optional" unset:"true with rpc" reload:"true"`
	// Refuse certificates of clients that name no host. Otherwise they are valid for every host: see
	// [security](security.md#your-own-certificates).
	VerifyHostID bool `hcl:"verify_host_id,optional" unset:"true with auto"`
}

func (r *resolver) tls() {
	t := &r.config.TLS
	if !r.isSet("tls.verify_server_hostname") {
		t.VerifyServerHostname = t.RPC
	}
	if t.VerifyServerHostname && !t.RPC && !t.Auto {
		r.errorf("tls.verify_server_hostname", "has no effect without tls.rpc = true")
	}
	if t.VerifyHTTPSClient && !t.HTTP {
		r.errorf("tls.verify_https_client", "has no effect without tls.http = true")
	}
	ca := r.tlsFile("tls.ca_file", t.CAFile, t.RPC || t.HTTP && t.VerifyHTTPSClient)
	own := t.RPC || t.HTTP && (!t.Auto || t.CertFile != "" || t.KeyFile != "")
	cert := r.tlsFile("tls.cert_file", t.CertFile, own)
	key := r.tlsFile("tls.key_file", t.KeyFile, own)
	if cert && key {
		if _, err := tls.LoadX509KeyPair(t.CertFile, t.KeyFile); err != nil {
			r.errorf("tls.cert_file", "%s and %s: %v (want a certificate and its own key, both in PEM)", t.CertFile,
				t.KeyFile, err)
		}
	}
	if ca {
		r.caFile("tls.ca_file", t.CAFile, true)
	}
	r.publicCertificate()
}

func (r *resolver) publicCertificate() {
	const path = "tls.public_cert_file"
	t := &r.config.TLS
	if (t.PublicCertFile == "") != (t.PublicKeyFile == "") {
		r.errorf(path, "incomplete certificate (want both public_cert_file and public_key_file)")
		return
	}
	if !r.tlsFile(path, t.PublicCertFile, false) || !r.tlsFile("tls.public_key_file", t.PublicKeyFile, false) {
		return
	}
	pair, err := tls.LoadX509KeyPair(t.PublicCertFile, t.PublicKeyFile)
	switch {
	case err != nil:
		r.errorf(path, "%s and %s: %v (want a certificate and its own key, both in PEM)", t.PublicCertFile,
			t.PublicKeyFile, err)
	case !t.HTTP:
		r.errorf(path, "has no effect without tls.http = true")
	case len(pair.Leaf.DNSNames) == 0:
		r.errorf(path, "%s has no DNS name (want tls.cert_file for a certificate of IP addresses)", t.PublicCertFile)
	}
}

// tlsFile reports whether file is there to be loaded.
func (r *resolver) tlsFile(path, file string, required bool) bool {
	if file == "" {
		if required {
			r.errorf(path,
				"missing (TLS requires it; `kilonova tls ca create` and `kilonova tls cert create` make the "+
					"files)")
		}
		return false
	}
	if !r.absolute(path, file) {
		return false
	}
	if _, err := os.Stat(file); err != nil {
		r.errorf(path, "%s: %v", file, withoutPath(err))
		return false
	}
	return true
}

// caFile checks the path of a file of CA certificates, unless it is "", and with load the file.
func (r *resolver) caFile(path, file string, load bool) {
	if file == "" || !r.absolute(path, file) || !load {
		return
	}
	if _, err := trusting(file); err != nil {
		r.errorf(path, "%s: %v", file, withoutPath(err))
	}
}

var errNoCertificates = errors.New("no certificate found (want CA certificates in PEM)")

// trusting returns a transport that trusts the certificates in caFile in addition to the system's.
func trusting(caFile string) (http.RoundTripper, error) {
	t := http.DefaultTransport.(*http.Transport).Clone()
	if caFile == "" {
		return t, nil
	}
	pem, err := os.ReadFile(caFile)
	if err != nil {
		return nil, err
	}
	pool, err := x509.SystemCertPool()
	if err != nil {
		pool = x509.NewCertPool()
	}
	if !pool.AppendCertsFromPEM(pem) {
		return nil, errNoCertificates
	}
	t.TLSClientConfig = &tls.Config{RootCAs: pool, MinVersion: tls.VersionTLS12}
	return t, nil
}
