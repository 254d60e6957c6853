package command

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/gophercloud/gophercloud/v2"
	"github.com/gophercloud/gophercloud/v2/openstack/compute/v2/servers"
)

var errSilentRegion = errors.New("a region that does not answer")

// locate is find, after which the connection is in the region of an instance.
func (c *connection) locate(ctx context.Context, r *resource, in *service, asked string) (record, error) {
	item, err := r.find(ctx, in, asked)
	if r != instanceResource {
		return item, err
	}
	reduced := func(i record) bool { return i.text("status") == "UNKNOWN" && i["name"] == nil }
	if reduced(item) {
		return nil, fmt.Errorf("instance %s is in %w", printable(item.text("id")), errSilentRegion)
	}
	if errors.As(err, new(missingError)) && c.hasRegions() { // only a list without filters has reduced records
		if all, _ := r.list(ctx, in, nil, false); slices.ContainsFunc(all, reduced) {
			return nil, fmt.Errorf("no instance %q was found, but some are in %w", asked, errSilentRegion)
		}
	}
	c.enter(in, item)
	return item, err
}

// instance locates the instance with an id or name.
func (c *connection) instance(ctx context.Context, asked string) (*servers.Server, error) {
	in, err := c.computeAPI()
	if err != nil {
		return nil, err
	}
	item, err := c.locate(ctx, instanceResource, in, asked)
	if err != nil {
		return nil, err
	}
	server := new(servers.Server)
	return server, item.into(server)
}

// enterRegionOf locates an instance that need not exist.
func (c *connection) enterRegionOf(ctx context.Context, id string) error {
	if id != "" && c.hasRegions() {
		if _, err := c.instance(ctx, id); errors.Is(err, errSilentRegion) {
			return err
		}
	}
	return nil
}

func (c *connection) hasRegions() bool { return len(c.token().Regions()) > 1 }

// enter moves the native client, and the APIs that are opened afterwards, to the region of an instance that compute
// has shown. compute itself stays: it passes requests for the instance on, which needs no trust in another CA.
func (c *connection) enter(compute *service, instance record) {
	if c.home == nil {
		c.home = new(*c)
	}
	c.native, c.clients = c.home.native, c.home.clients
	var shown struct{ Links []any }
	_ = instance.into(&shown) // without links it is here
	if region := c.regionOf(compute.ServiceClient, shown.Links); region != "" {
		c.clients = c.clients.In(region)
		c.native = c.clients.API
	}
}

// regionOf returns the region in the catalog to which the links of an instance lead, or "" for that of compute.
func (c *connection) regionOf(compute *gophercloud.ServiceClient, links []any) string {
	below := func(endpoint string) bool {
		return slices.ContainsFunc(links, func(link any) bool {
			fields, _ := link.(object)
			return strings.HasPrefix(textOf(fields["href"]), gophercloud.NormalizeURL(endpoint)+"servers/")
		})
	}
	if below(compute.Endpoint) || !c.hasRegions() {
		return ""
	}
	for _, entry := range c.token().Catalog {
		for _, e := range entry.Endpoints {
			if below(e.URL) {
				return e.Region
			}
		}
	}
	return ""
}
