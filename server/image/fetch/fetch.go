package fetch

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"syscall"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Options configure a Client. Zero values select the defaults.
type Options struct {
	Rules Rules
	// Lookup resolves host names; nil uses the system's resolver.
	Lookup func(ctx context.Context, host string) ([]netip.Addr, error)
	// Idle is the longest pause between two reads (default: one minute), Total the limit for the
	// whole download (default: 6 hours).
	Idle, Total time.Duration
	// TLS is set by tests; nil uses the system's certificate authorities.
	TLS *tls.Config
}

// Client downloads what its rules permit. It is safe for concurrent use.
type Client struct {
	opts Options
}

// New returns a client.
// New returns a client with the given options.
func New(o Options) *Client {
	if o.Lookup == nil {
		o.Lookup = func(ctx context.Context, host string) ([]netip.Addr, error) {
			return net.DefaultResolver.LookupNetIP(ctx, "ip", host)
		}
	}
	o.Idle, o.Total = cmp.Or(o.Idle, time.Minute), cmp.Or(o.Total, 6*time.Hour)
	return &Client{o}
}

// Check returns an error if the rules do not permit the URL. It does not resolve the host name;
// Open checks the address.
func (c *Client) Check(text string) error { return c.opts.Rules.Check(text) }

const (
	maxRedirects = 5
	dialTime     = 10 * time.Second
	maxHeader    = 64 << 10
)

// Open starts a download. size is -1 if the server does not announce it. Proxies and compression
// are not used: a proxy would connect to addresses that Client cannot check, and the image's bytes
// must arrive unchanged. The caller must close the reader.
func (c *Client) Open(ctx context.Context, text string) (io.ReadCloser, int64, error) {
	if err := c.Check(text); err != nil {
		return nil, 0, err
	}
	ctx, cancel := context.WithTimeout(ctx, c.opts.Total)
	transport := &http.Transport{DialContext: c.dial, Proxy: nil, DisableKeepAlives: true, DisableCompression: true,
		TLSClientConfig: c.opts.TLS, TLSHandshakeTimeout: dialTime,
		ResponseHeaderTimeout: c.opts.Idle, MaxResponseHeaderBytes: maxHeader}
	client := &http.Client{Transport: transport, CheckRedirect: func(r *http.Request, via []*http.Request) error {
		if len(via) > maxRedirects {
			return structs.Errorf(structs.KindInvalid, "The server redirects more than %d times.", maxRedirects)
		}
		r.Header.Del("Referer")
		if err := c.Check(r.URL.String()); err != nil {
			return structs.Errorf(structs.KindInvalid, "Redirect to disallowed URL: %s", r.URL.Redacted())
		}
		return nil
	}}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, text, nil)
	if err != nil {
		cancel()
		return nil, 0, filteringError(text)
	}
	req.Header.Set("User-Agent", "kilonova-image-import")
	req.Header.Set("Accept-Encoding", "identity")
	res, err := client.Do(req)
	if err != nil {
		cancel()
		return nil, 0, downloadError(err)
	}
	if err := checkResponse(res); err != nil {
		_ = res.Body.Close()
		cancel()
		return nil, 0, err
	}
	b := &body{body: res.Body, cancel: cancel, idle: c.opts.Idle}
	b.timer = time.AfterFunc(b.idle, cancel)
	return b, res.ContentLength, nil
}

// checkResponse accepts only complete, unencoded responses.
func checkResponse(res *http.Response) error {
	switch {
	case res.StatusCode != http.StatusOK:
		return structs.Errorf(structs.KindInvalid, "%s answered %d.", res.Request.URL.Hostname(), res.StatusCode)
	case res.Header.Get("Content-Encoding") != "" && res.Header.Get("Content-Encoding") != "identity":
		return structs.Errorf(structs.KindInvalid, "%s answered with the unsupported Content-Encoding %q.",
			res.Request.URL.Hostname(), res.Header.Get("Content-Encoding"))
	}
	return nil
}

// downloadError drops the method and URL that net/http puts before the cause. Errors of the
// redirect and address checks are returned unchanged.
func downloadError(err error) error {
	if own := new(structs.Error); errors.As(err, &own) {
		return own
	}
	if u := new(url.Error); errors.As(err, &u) {
		err = u.Err
	}
	return structs.Errorf(structs.KindUnavailable, "The download failed: %w", err)
}

// dial resolves the host and checks each address at the moment of the connection. Checking earlier
// would not help: the name could resolve to another address by then (DNS rebinding).
func (c *Client) dial(ctx context.Context, network, address string) (net.Conn, error) {
	text, port, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	host, ok := Host(text)
	if !ok {
		return nil, structs.Errorf(structs.KindInvalid, "web-download may not access host %q", text)
	}
	addrs := []netip.Addr{}
	if a, err := netip.ParseAddr(host); err == nil {
		addrs = append(addrs, a)
	} else if addrs, err = c.opts.Lookup(ctx, host); err != nil {
		return nil, errNoAddress(host)
	}
	dialer := &net.Dialer{Timeout: dialTime, FallbackDelay: -1, Control: func(_, to string, _ syscall.RawConn) error {
		at, err := netip.ParseAddrPort(to)
		if err != nil {
			return errNoAddress(host)
		}
		return c.opts.Rules.checkAddress(host, at)
	}}
	err = errNoAddress(host)
	for _, a := range addrs {
		var conn net.Conn
		if conn, err = dialer.DialContext(ctx, network, net.JoinHostPort(a.String(), port)); err == nil {
			return conn, nil
		}
	}
	return nil, err
}

// body cancels the download when no data arrives for the idle time.
type body struct {
	body   io.ReadCloser
	cancel context.CancelFunc
	timer  *time.Timer
	idle   time.Duration
}

// Read restarts the idle timer. It fails if the connection ends before the announced size.
func (b *body) Read(p []byte) (int, error) {
	b.timer.Reset(b.idle)
	n, err := b.body.Read(p)
	if err != nil && !errors.Is(err, io.EOF) {
		err = structs.Errorf(structs.KindUnavailable, "The download was interrupted: %w", err)
	}
	return n, err
}

// Close stops the timer and closes the connection.
func (b *body) Close() error {
	b.timer.Stop()
	b.cancel()
	return b.body.Close()
}
