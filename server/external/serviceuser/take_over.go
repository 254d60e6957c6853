package serviceuser

import (
	"cmp"
	"net/http"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
)

// UntilTakeOver returns a transport that sends only reads and logins while the state awaits its take-over. The state
// may be a copy for practice, whose volumes, images and ports the real cloud still uses. next may be nil.
func UntilTakeOver(next http.RoundTripper, current func() state.Reader) http.RoundTripper {
	return &takeOverGuard{next: cmp.Or(next, http.DefaultTransport), current: current}
}

type takeOverGuard struct {
	next    http.RoundTripper
	current func() state.Reader
}

func (g *takeOverGuard) RoundTrip(r *http.Request) (*http.Response, error) {
	reads := r.Method == http.MethodGet || r.Method == http.MethodHead
	logsIn := r.Method == http.MethodPost && strings.HasSuffix(r.URL.EscapedPath(), "/v3/auth/tokens")
	if reads || logsIn || !backups.AwaitsTakeOver(g.current()) {
		return g.next.RoundTrip(r)
	}
	if r.Body != nil {
		_ = r.Body.Close() // as http.RoundTripper requires
	}
	return nil, backups.ErrAwaitsTakeOver
}
