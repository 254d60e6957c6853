package command

import (
	"context"
	"fmt"
	"net/http"
	"net/url"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/server/identity"
)

// agentPath is a path that every server of Kilonova has, and no Keystone.
const agentPath = "/v1/agent/health"

// hasOwnIdentity reports whether the catalog shows that a server of Kilonova has issued the token.
func (c *connection) hasOwnIdentity() bool {
	for _, entry := range c.token().Catalog {
		for _, e := range entry.Endpoints {
			if e.ID == identity.EndpointID(identity.Identity, "public", e.Region) {
				return true
			}
		}
	}
	return false
}

// findAgent points a client of /v1 at the server of the Compute API instead of the auth URL, which may be a
// Keystone's. If it finds no server, only requests to /v1 fail.
func (c *connection) findAgent(ctx context.Context, native *api.Config) {
	root, err := c.root()
	if err == nil {
		native.Address = root
	} else if lacksPath(ctx, native.HTTP, native.Address, agentPath) { // a token without a scope has no catalog
		c.noAgent = fmt.Errorf("cannot find a server of Kilonova (want -address): %w", err)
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
