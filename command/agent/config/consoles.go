package config

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net/url"
	"os"
	"regexp"
	"slices"
	"time"
)

// Consoles is the consoles block within server.
type Consoles struct {
	// Servers serve VNC, WebMKS, SPICE and serial consoles at `/console`. If false, only the types with a
	// URL below are available.
	BuiltIn bool `hcl:"built_in,optional" default:"true"`
	// Scheme and host at which browsers reach `/console`, for example those of a load balancer that
	// ends TLS, or of `kilonova console-proxy`.
	PublicURL string `hcl:"public_url,optional" unset:"those of the request for the console"`
	// Other sites whose pages may show consoles in a frame and open their WebSockets, such as
	// `["https://horizon.example.org"]`: `[console]allowed_origins`.
	AllowedOrigins []string `hcl:"allowed_origins,optional"`
	// Open sessions end this long after their URL was created, but not before `token_ttl`.
	SessionTTL time.Duration `hcl:"session_ttl,optional" default:"8h" min:"1s"`
	// Connections to the consoles of one instance, through all servers together. A SPICE viewer needs
	// up to six.
	MaxSessionsPerInstance int `hcl:"max_sessions_per_instance,optional" default:"16" min:"1"`
	// Connections to the consoles of one project's instances, through one server.
	MaxSessionsPerProject int `hcl:"max_sessions_per_project,optional" default:"100" min:"1"`
	// Connections to consoles through one server.
	MaxSessionsPerServer int `hcl:"max_sessions_per_server,optional" default:"1000" min:"1"`
	// Absolute path of [your own spice-html5](consoles.md#building), which the SPICE page then loads. It is
	// read for each request.
	SPICEHTML5File string `hcl:"spice_html5_file,optional" unset:"the built-in one"`
	// `http://` or `https://` URL of an external noVNC page. The token is part of its parameter
	// `path`. Nova's `[vnc]novncproxy_base_url`.
	VNCURL string `hcl:"vnc_url,optional"`
	// URL of an external page for `spice-html5`: `[spice]html5proxy_base_url`.
	SPICEURL string `hcl:"spice_url,optional"`
	// URL for `spice-direct` (2.99): `[spice]spice_direct_proxy_base_url`.
	SPICEDirectURL string `hcl:"spice_direct_url,optional"`
	// `ws://` or `wss://` URL of an external serial proxy: `[serial_console]base_url`.
	SerialURL string `hcl:"serial_url,optional"`
	// `http://` or `https://` URL of an external page for `webmks`: `[mks]mksproxy_base_url`.
	MKSURL string `hcl:"mks_url,optional"`
	// How long a console's URL opens new sessions: `[consoleauth]token_ttl`.
	TokenTTL time.Duration `hcl:"token_ttl,optional" default:"10m" min:"1s"`
}

func (r *resolver) consoles() {
	c := &r.config.Server.Consoles
	for name, value := range map[string]string{"vnc_url": c.VNCURL, "spice_url": c.SPICEURL,
		"spice_direct_url": c.SPICEDirectURL, "mks_url": c.MKSURL} {
		r.consoleURL(name, value, []string{"https", "http"}, "https://consoles.example.org:6080/vnc_auto.html")
	}
	r.consoleURL("serial_url", c.SerialURL, []string{"wss", "ws"}, "wss://consoles.example.org:6083/")
	if path := "server.consoles.spice_html5_file"; c.SPICEHTML5File != "" && r.absolute(path, c.SPICEHTML5File) &&
		r.config.Server.Enabled {
		if _, err := os.ReadFile(c.SPICEHTML5File); err != nil {
			r.errorf(path, "cannot read the file: %v", err)
		}
	}
	if c.PublicURL != "" {
		r.origin("server.consoles.public_url", c.PublicURL)
	}
	for _, origin := range c.AllowedOrigins {
		r.origin("server.consoles.allowed_origins", origin)
	}
}

var originPattern = regexp.MustCompile(`^https?://([A-Za-z0-9._-]+|\[[0-9A-Fa-f:.]+\])(:[0-9]+)?/?$`)

func (r *resolver) origin(path, value string) {
	if !originPattern.MatchString(value) {
		r.errorf(path, `invalid URL %q (want only a scheme and a host, for example "https://cloud.example.org")`, value)
	}
}

// VeNCrypt is the vencrypt block within client. The files are read for each connection.
type VeNCrypt struct {
	// PEM file of the CA that signs the certificates of VNC servers. If set, VNC consoles on TCP ports
	// must offer VeNCrypt with X.509: `[vnc]vencrypt_ca_certs`.
	CAFile string `hcl:"ca_file,optional"`
	// Certificate that the client shows to VNC servers: `[vnc]vencrypt_client_cert`.
	CertFile string `hcl:"cert_file,optional"`
	// Key of that certificate: `[vnc]vencrypt_client_key`.
	KeyFile string `hcl:"key_file,optional"`
	// Name that the certificates of VNC servers must have.
	ServerName string `hcl:"server_name,optional" unset:"the address of the console"`
}

// TLS reads the files.
func (v VeNCrypt) TLS() (*tls.Config, error) {
	pem, err := os.ReadFile(v.CAFile)
	if err != nil {
		return nil, err
	}
	config := &tls.Config{MinVersion: tls.VersionTLS12, RootCAs: x509.NewCertPool(), ServerName: v.ServerName}
	if !config.RootCAs.AppendCertsFromPEM(pem) {
		return nil, fmt.Errorf("no certificate in %s (want PEM)", v.CAFile)
	}
	if v.CertFile != "" || v.KeyFile != "" {
		cert, err := tls.LoadX509KeyPair(v.CertFile, v.KeyFile)
		if err != nil {
			return nil, fmt.Errorf("load cert_file and key_file: %w", err)
		}
		config.Certificates = []tls.Certificate{cert}
	}
	return config, nil
}

func (r *resolver) veNCrypt(v VeNCrypt) {
	if v == (VeNCrypt{}) {
		return
	}
	if v.CAFile == "" {
		r.errorf("client.vencrypt", "ca_file is missing (want the CA of the VNC servers)")
	} else if _, err := v.TLS(); err != nil {
		r.errorf("client.vencrypt", "%v", err)
	}
}

// consoleURL rejects URLs that a browser cannot open after the server appended the token.
func (r *resolver) consoleURL(name, value string, schemes []string, example string) {
	if value == "" {
		return
	}
	path := "server.consoles." + name
	u, err := url.Parse(value)
	switch {
	case err != nil || u.Hostname() == "" || !slices.Contains(schemes, u.Scheme):
		r.errorf(path, "invalid URL %q (want, for example, %q)", value, example)
	case u.Fragment != "" || u.RawFragment != "":
		r.errorf(path, "invalid URL %q (want one without a fragment: the token would become part of it)", value)
	}
}
