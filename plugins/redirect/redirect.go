// Package redirect keeps tokens and passwords from following HTTP redirects to other servers. By itself, net/http
// passes on headers such as X-Auth-Token and the body of a login, and even Authorization to another port.
package redirect

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
)

const maxRedirects = 10

// harmless lists the headers that another server may get.
var harmless = []string{"Accept", "Accept-Encoding", "Range", "User-Agent"}

// Check is the CheckRedirect of an http.Client that sends credentials. It follows redirects within the server of
// the first request. Only GET and HEAD go elsewhere, and without credentials, as a download from an object store
// needs. Nothing goes from https to http.
func Check(next *http.Request, via []*http.Request) error {
	first, last := via[0], via[len(via)-1]
	elsewhere := func(r *http.Request) bool { return !sameServer(first.URL, r.URL) }
	switch {
	case len(via) >= maxRedirects:
		return errors.New("too many redirects")
	case last.URL.Scheme == "https" && next.URL.Scheme != "https":
		return fmt.Errorf("refused a redirect to %s, which is not encrypted", next.URL.Host)
	case !elsewhere(next) && !slices.ContainsFunc(via, elsewhere):
		return nil
	case first.Method != http.MethodGet && first.Method != http.MethodHead:
		return fmt.Errorf("refused a redirect to another server (want %s://%s as the address, if you trust it)",
			next.URL.Scheme, next.URL.Host)
	}
	maps.DeleteFunc(next.Header, func(name string, _ []string) bool { return !slices.Contains(harmless, name) })
	return nil
}

// sameServer reports whether the credentials for from may go to another URL: one with the same scheme, host and
// port, or with https in place of http on the same host.
func sameServer(from, to *url.URL) bool {
	if !strings.EqualFold(from.Hostname(), to.Hostname()) {
		return false
	}
	if from.Scheme != to.Scheme {
		return to.Scheme == "https"
	}
	return port(from) == port(to)
}

func port(u *url.URL) string {
	if u.Scheme == "https" {
		return cmp.Or(u.Port(), "443")
	}
	return cmp.Or(u.Port(), "80")
}
