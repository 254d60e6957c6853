package region

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/regions"
	"github.com/kilonova-cloud/kilonova/nomadlike/federation"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
)

const (
	// authorityWait is how long a change of identities waits for a server of the authoritative region.
	authorityWait = 1500 * time.Millisecond
	// copyWait is how long its answer waits for this region's copy.
	copyWait = 5 * time.Second
)

// Forward is a httpapi.Forwarder. Changes of shared tables go to the authoritative region, requests that name a
// region go there, and requests for an instance follow its pointer.
func (l *Link) Forward(r *http.Request, s *httpapi.Service, route string,
	vars map[string]string) (*http.Response, error) {
	named, err := l.takeRegion(r, s)
	switch {
	case err != nil:
		return nil, err
	case forwarded(r.Context()): // it makes no second hop, but may learn where its instance is
		return l.followPointer(r, s, route, vars)
	case changesShared(r, s, route):
		return l.toAuthority(r)
	case named != "" && s.Name != "identity": // only this server's copy is known to have the caller's changes
		return l.Send(named, r)
	}
	return l.followPointer(r, s, route, vars)
}

type chosenKey struct{}

// Choose returns a context whose request goes to a region, whichever API it is for.
func Choose(ctx context.Context, region string) context.Context {
	return context.WithValue(ctx, chosenKey{}, region)
}

// takeRegion removes the parameter region from a request to /v1. It returns the chosen region, if that is
// another one.
func (l *Link) takeRegion(r *http.Request, s *httpapi.Service) (string, error) {
	var names []string
	if s.Name == "native" && strings.Contains(r.URL.RawQuery, "region") {
		names = r.URL.Query()["region"]
		r.URL.RawQuery = strings.Join(slices.DeleteFunc(strings.Split(r.URL.RawQuery, "&"), func(pair string) bool {
			return pair == "region" || strings.HasPrefix(pair, "region=")
		}), "&")
	}
	if chosen, ok := r.Context().Value(chosenKey{}).(string); ok {
		names = append(names, chosen)
	}
	if names = slices.Compact(names); len(names) > 1 {
		return "", httpapi.BadRequest("the request names several regions (want one)")
	}
	if names == nil || names[0] == "" || names[0] == l.regions.Own() {
		return "", nil
	}
	if _, err := regions.Find(l.core.Stale(), names[0]); err != nil {
		return "", structs.Errorf(structs.KindInvalid, "%w", err)
	}
	return names[0], nil
}

// sharedRoutes change the records of regions.
var sharedRoutes = []string{"/v1/federation/tokens", "/v1/regions/{name}", "/compute/v2.1/os-cells",
	"/compute/v2.1/os-cells/{id}", "/compute/v2/os-cells", "/compute/v2/os-cells/{id}"}

func changesShared(r *http.Request, s *httpapi.Service, route string) bool {
	return r.Method != http.MethodGet && r.Method != http.MethodHead &&
		(s.Name == "identity" || slices.Contains(sharedRoutes, route) && !isGone(s, route))
}

// isGone reports whether a route answers 410 in this region, whatever the authoritative one would do.
func isGone(s *httpapi.Service, route string) bool {
	return slices.ContainsFunc(s.Routes, func(r httpapi.Route) bool {
		return r.Status == http.StatusGone && s.Prefix+r.Path == route
	})
}

// toAuthority leaves the request to this region if the authoritative one is down or went back. The state machine
// then refuses all but logins and revocations.
func (l *Link) toAuthority(r *http.Request) (*http.Response, error) {
	authority := regions.Followed(l.core.Stale())
	if authority == "" || regions.GetHold(l.core.Stale()) != nil {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(r.Context(), authorityWait)
	defer cancel()
	server, err := l.regions.Reach(ctx, authority)
	if errors.As(err, new(*federation.DownError)) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	answer, err := send(server, authority, r)
	if login := r.Method == http.MethodPost && strings.HasSuffix(r.URL.Path, "tokens"); err == nil && !login &&
		answer.StatusCode < http.StatusBadRequest {
		ctx, cancel := context.WithTimeout(r.Context(), copyWait)
		defer cancel()
		_ = l.regions.CatchUp(ctx) // the change is made anyway
	}
	return answer, err
}
