package cloud

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"net/http"
	"net/url"

	"github.com/kilonova-cloud/kilonova/api"
)

// agentPath is a path that every server of Kilonova has, and no Keystone.
const agentPath = "/v1/agent/health"

// identityPath is that of the built-in Identity service.
const identityPath = "/identity/v3"

// ownIdentities returns the public endpoints of the built-in Identity service, one for each region of a federation.
// A Keystone's catalog has none: only servers of Kilonova derive the ids in this way.
func (t Token) ownIdentities() (own []Endpoint) {
	for _, entry := range t.Catalog {
		for _, e := range entry.Endpoints {
			sum := sha256.Sum256([]byte("endpoint\x00identity\x00keystone\x00public\x00" + e.Region))
			if e.ID == hex.EncodeToString(sum[:16]) {
				own = append(own, e)
			}
		}
	}
	return own
}

// findAgent points a client of /v1 at the server of the Compute API instead of the auth URL, which may be a
// Keystone's. If it finds no server, only requests to /v1 fail.
func (c *Connection) findAgent(ctx context.Context, native *api.Config) {
	compute, err := c.Compute(ctx)
	if err == nil {
		native.Address = originOf(compute.Endpoint)
	} else if lacksPath(ctx, native.HTTP, native.Address, agentPath) { // a token without a scope has no catalog
		c.noAgent = fmt.Errorf("cannot find a server of Kilonova (want $KILONOVA_ADDR): %w", err)
		native.Token = func(context.Context, bool) (string, error) { return "", c.noAgent }
	}
}

// lacksPath reports whether the server of a URL answers a request without credentials with 404.
func lacksPath(ctx context.Context, client *http.Client, address, path string) bool {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, originOf(address)+path, nil)
	if err != nil {
		return false
	}
	response, err := client.Do(request)
	if err != nil {
		return false
	}
	defer response.Body.Close()
	return response.StatusCode == http.StatusNotFound
}

// originOf returns the scheme and host of a URL, or "".
func originOf(address string) string {
	u, err := url.Parse(address)
	if err != nil {
		return ""
	}
	return u.Scheme + "://" + u.Host
}

// ServerURL returns scheme://host:port of the server that answers API, or why none was found.
func (c *Connection) ServerURL() (string, error) {
	if c.noAgent != nil {
		return "", c.noAgent
	}
	return c.API.Address(), nil
}
