package cloud

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/gophercloud/gophercloud/v2"
)

// In returns a connection to another region of the federation, with the same token.
func (c *Connection) In(region string) *Connection {
	other := &Connection{Provider: c.Provider, endpoint: c.endpoint, noAgent: c.noAgent}
	other.endpoint.Region = region
	if c.API != nil {
		other.API = c.API.In(region)
	}
	return other
}

// CatalogRegion returns the region whose endpoints the settings choose, or "" for any.
func (c *Connection) CatalogRegion() string { return c.endpoint.Region }

// chooseRegion sets the region of the catalog's endpoints, and returns the one to name in requests to /v1. That is
// "" outside a federation, where the catalog of an external Keystone may have another name for the region.
func (c *Connection) chooseRegion(named, authURL string, serverIsNamed bool) string {
	token := c.Token()
	if named != "" {
		c.endpoint.Region = named
		return pick(slices.Equal(token.Regions(), []string{named}), "", named)
	}
	members := token.ownIdentities()
	if len(members) < 2 {
		return ""
	}
	for _, e := range members {
		if e.URL == originOf(authURL)+identityPath {
			c.endpoint.Region = cmp.Or(c.endpoint.Region, e.Region)
		}
	}
	c.endpoint.Region = cmp.Or(c.endpoint.Region, token.Regions()[0])
	if serverIsNamed {
		c.pinned = originOf(authURL)
		return ""
	}
	return c.endpoint.Region
}

// locate returns the catalog's endpoint, or the same API at the pinned server.
func (c *Connection) locate(ctx context.Context, find finder) (*gophercloud.ServiceClient, error) {
	if c.pinned == "" {
		return find(c.Provider, c.endpoint)
	}
	own, err := c.API.LocalRegion(ctx)
	if err != nil {
		return nil, err
	}
	options := c.endpoint
	options.Region = own.Name
	client, err := find(c.Provider, options)
	if err != nil {
		return nil, err
	}
	for _, address := range []*string{&client.Endpoint, &client.ResourceBase} {
		if path, ok := strings.CutPrefix(*address, own.URL+"/"); ok {
			*address = c.pinned + "/" + path
		}
	}
	return client, nil
}
