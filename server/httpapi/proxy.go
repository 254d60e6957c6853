package httpapi

import (
	"net/http"
	"net/netip"
	"slices"
	"strings"
)

// BehindProxies gives the requests that come through one of the proxies the address of their client,
// from X-Forwarded-For. From all other requests it removes the headers that only proxies may set.
func BehindProxies(proxies []netip.Prefix, next http.Handler) http.Handler {
	if len(proxies) == 0 {
		return next
	}
	isProxy := func(a netip.Addr) bool {
		return slices.ContainsFunc(proxies, func(p netip.Prefix) bool { return p.Contains(a.Unmap().WithZone("")) })
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		peer, _ := netip.ParseAddrPort(r.RemoteAddr)
		if !isProxy(peer.Addr()) {
			r.Header.Del("X-Forwarded-Proto")
			r.Header.Del("X-Forwarded-Host")
			next.ServeHTTP(w, r)
			return
		}
		// Each proxy appends its peer. What comes before the last entry of a stranger may be forged.
		client, hops := peer.Addr(), strings.Split(strings.Join(r.Header.Values("X-Forwarded-For"), ","), ",")
		for _, hop := range slices.Backward(hops) {
			a, err := netip.ParseAddr(strings.TrimSpace(hop))
			if withPort, portErr := netip.ParseAddrPort(strings.TrimSpace(hop)); portErr == nil {
				a, err = withPort.Addr(), nil
			}
			if err != nil || !isProxy(client) {
				break
			}
			client = a.WithZone("")
		}
		r.RemoteAddr = netip.AddrPortFrom(client, 0).String()
		r.Header.Set("X-Forwarded-For", client.String())
		next.ServeHTTP(w, r)
	})
}
