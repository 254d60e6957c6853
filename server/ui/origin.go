package ui

import (
	"cmp"
	"net/http"
	"net/url"
	"strings"
)

// root returns the scheme and host at which the browser has reached this server.
func (h *Handler) root(r *http.Request) *url.URL {
	u := &url.URL{Scheme: "http", Host: r.Host}
	// A load balancer that ends TLS may not say so, but the browser's Origin does.
	if r.TLS != nil || strings.HasPrefix(r.Header.Get("Origin"), "https:") {
		u.Scheme = "https"
	}
	if h.o.TrustForwarded {
		u.Host = cmp.Or(r.Header.Get("X-Forwarded-Host"), u.Host)
		if r.Header.Get("X-Forwarded-Proto") == "https" {
			u.Scheme = "https"
		}
	}
	return u
}

// sameOrigin reports whether a page of this origin, or a program that is no browser, has sent the
// request. SameSite alone would accept the pages on other ports of the host, and
// http.CrossOriginProtection accepts every GET.
//
// On plain HTTP browsers omit Sec-Fetch-Site, and a foreign page can send a GET without Origin and
// Referer. Cross-Origin-Resource-Policy keeps the answer from that page.
func (h *Handler) sameOrigin(r *http.Request) bool {
	if site := r.Header.Get("Sec-Fetch-Site"); site != "" && (site != "same-origin" || r.Header.Get("Upgrade") == "") {
		return site == "same-origin"
	}
	sender := cmp.Or(r.Header.Get("Origin"), r.Header.Get("Referer"))
	if sender == "" {
		return true
	}
	root := h.root(r)
	from, err := url.Parse(sender)
	return err == nil && from.Host != "" && strings.EqualFold(from.Host, root.Host) &&
		(from.Scheme == "https" || from.Scheme == root.Scheme)
}
