package command

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"flag"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"os"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/kilonova-cloud/kilonova/api/cloud"
	"github.com/kilonova-cloud/kilonova/server/console"
)

func init() {
	register(func() *definition {
		c := &consoleProxy{}
		return &definition{
			group: groupAgent,
			name:  "console-proxy", usage: "[options] SERVER_URL...",
			synopsis: "Serve consoles on a machine that is not a server", min: 1, max: -1, flags: c.flags, run: c.run,
			prose: "Passes the pages and WebSockets below /console to one of the servers, and nothing else. It " +
				"needs no credentials. Set server.consoles.public_url to the URL at which browsers reach it.",
		}
	})
}

type consoleProxy struct {
	listen, certFile, keyFile     string
	caFile, clientCert, clientKey string
	insecure                      bool
}

func (c *consoleProxy) flags(set *flag.FlagSet) {
	set.StringVar(&c.listen, "listen", ":6080", "`ADDRESS` to listen on")
	set.StringVar(&c.certFile, "cert-file", "", "Serve HTTPS with the certificate in `FILE`")
	set.StringVar(&c.keyFile, "key-file", "", "`FILE` with the key of -cert-file")
	set.StringVar(&c.caFile, "ca-cert", "", "`FILE` with the CA of the servers; by default the system's")
	set.StringVar(&c.clientCert, "client-cert", "", "`FILE` with a certificate for servers that require one")
	set.StringVar(&c.clientKey, "client-key", "", "`FILE` with the key of -client-cert")
	set.BoolVar(&c.insecure, "insecure", false, "Listen beyond loopback without -cert-file")
}

func (c *consoleProxy) run(ctx context.Context, s *session, args []string) error {
	var servers []*url.URL
	for _, arg := range args {
		server, err := cloud.ParseAddress(arg)
		if err != nil {
			return addressUsage(err)
		}
		servers = append(servers, server)
	}
	host, _, _ := net.SplitHostPort(c.listen) // Listen reports an invalid address
	onLoopback := host == "localhost" || net.ParseIP(host).IsLoopback()
	if c.certFile == "" && c.keyFile == "" && !onLoopback && !c.insecure {
		return usagef("consoles on %s would carry what users type without TLS (want -cert-file, a loopback "+
			"address in -listen, or -insecure)", c.listen)
	}
	own, err := tlsWithKeyPair(c.certFile, c.keyFile)
	if err != nil {
		return fmt.Errorf("load -cert-file and -key-file: %w", err)
	}
	transport, err := c.transport()
	if err != nil {
		return err
	}
	defer transport.CloseIdleConnections()
	l, err := net.Listen("tcp", c.listen)
	if err != nil {
		return err
	}
	if c.certFile != "" {
		l = tls.NewListener(l, own)
	}
	logger := hclog.New(&hclog.LoggerOptions{Name: "console-proxy", Output: s.Err})
	server := &http.Server{Handler: console.Proxy(servers, transport, logger), ReadHeaderTimeout: 10 * time.Second,
		IdleTimeout: 2 * time.Minute, BaseContext: func(net.Listener) context.Context { return ctx },
		ErrorLog: logger.StandardLogger(&hclog.StandardLoggerOptions{ForceLevel: hclog.Debug})}
	defer context.AfterFunc(ctx, func() { _ = server.Close() })()
	logger.Info("listening", "address", l.Addr(), "tls", c.certFile != "")
	if err := server.Serve(l); ctx.Err() == nil {
		return err
	}
	return nil
}

// transport connects to the servers. It uses HTTP/1.1, which WebSockets need.
func (c *consoleProxy) transport() (*http.Transport, error) {
	config, err := tlsWithKeyPair(c.clientCert, c.clientKey)
	if err != nil {
		return nil, fmt.Errorf("load -client-cert and -client-key: %w", err)
	}
	if c.caFile != "" {
		pem, err := os.ReadFile(c.caFile)
		if err != nil {
			return nil, err
		}
		if config.RootCAs = x509.NewCertPool(); !config.RootCAs.AppendCertsFromPEM(pem) {
			return nil, fmt.Errorf("no certificate in %s (want PEM)", c.caFile)
		}
	}
	return &http.Transport{TLSClientConfig: config, DialContext: (&net.Dialer{Timeout: 5 * time.Second}).DialContext,
		TLSHandshakeTimeout: 10 * time.Second, ResponseHeaderTimeout: 30 * time.Second,
		IdleConnTimeout: time.Minute}, nil
}

// tlsWithKeyPair returns a configuration with the certificate, or with none if both names are "".
func tlsWithKeyPair(certFile, keyFile string) (*tls.Config, error) {
	config := &tls.Config{MinVersion: tls.VersionTLS12}
	if certFile == "" && keyFile == "" {
		return config, nil
	}
	cert, err := tls.LoadX509KeyPair(certFile, keyFile)
	config.Certificates = []tls.Certificate{cert}
	return config, err
}
