package guesthttp

import (
	"net/http"
	"net/netip"
	"path"
	"strconv"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/guestdata"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// These are of IMDSv2, the second version of EC2's metadata service.
const (
	tokenPath   = "/latest/api/token"
	tokenHeader = "X-Aws-Ec2-Metadata-Token"
	ttlHeader   = "X-Aws-Ec2-Metadata-Token-Ttl-Seconds"
	maxTTL      = 21600
)

// admit applies the guest's options. It answers a request for a token, and then returns true.
func (t *Tree) admit(w http.ResponseWriter, r *http.Request, g *guestdata.Guest) (answered bool, _ error) {
	token, sent := r.Header[tokenHeader]
	switch {
	case g.Options.Disabled:
		return false, structs.Errorf(structs.KindForbidden, "the metadata service is disabled for this instance")
	case g.Options.NoIPv6 && t.LimitHops != nil && overIPv6(r): // a proxy hides the guest's protocol
		return false, structs.Errorf(structs.KindForbidden, "the metadata service is disabled for IPv6")
	case t.LimitHops != nil && path.Clean(r.URL.Path) == tokenPath:
		return true, t.issue(w, r, g)
	case t.LimitHops != nil && sent && !g.Accepts(token[0], time.Now()), !sent && g.Options.TokensRequired,
		t.LimitHops == nil && g.Options.TokensRequired:
		return false, structs.Errorf(structs.KindUnauthorized, "the request needs a valid token from PUT "+tokenPath)
	}
	return false, nil
}

func (t *Tree) issue(w http.ResponseWriter, r *http.Request, g *guestdata.Guest) error {
	if r.Method != http.MethodPut {
		w.Header().Set("Allow", http.MethodPut)
		http.Error(w, "only PUT is supported", http.StatusMethodNotAllowed)
		return nil
	}
	if _, proxied := r.Header["X-Forwarded-For"]; proxied {
		return structs.Errorf(structs.KindForbidden, "a request through a proxy gets no token")
	}
	ttl, err := strconv.Atoi(r.Header.Get(ttlHeader))
	if err != nil || ttl < 1 || ttl > maxTTL {
		return structs.Errorf(structs.KindInvalid, "invalid header %s (want 1 to %d)", ttlHeader, maxTTL)
	}
	if hops := g.Options.HopLimit; hops > 0 {
		if err := t.LimitHops(r, hops); err != nil {
			return err
		}
		w.Header().Set("Connection", "close") // the limit is not for later answers
	}
	w.Header().Set(ttlHeader, strconv.Itoa(ttl))
	return send(w, &guestdata.Page{ContentType: "text/plain",
		Body: []byte(g.Token(time.Now().Add(time.Duration(ttl) * time.Second)))})
}

func overIPv6(r *http.Request) bool {
	peer, err := netip.ParseAddrPort(r.RemoteAddr)
	return err == nil && peer.Addr().Unmap().Is6()
}
