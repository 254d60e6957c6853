package cloud

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/gophercloud/gophercloud/v2"
	"github.com/gophercloud/gophercloud/v2/openstack"

	"github.com/kilonova-cloud/kilonova/api"
)

// ComputeMicroversion is that of Connection.Compute. From 2.37 on networks can be "auto", and from 2.47 on servers
// include their flavor.
const ComputeMicroversion = "2.90"

// Connection is a login at a cloud. It is safe for concurrent use.
type Connection struct {
	// API is the client of Kilonova's own API.
	API *api.Client
	// Provider has the token, and is the base of gophercloud's clients.
	Provider *gophercloud.ProviderClient

	endpoint gophercloud.EndpointOpts
	settings settings // for the overrides of endpoints
	noAgent  error    // why API has no server
	// pinned is the scheme and host of a named server in a federation, at which all requests stay. A restore must not
	// go to the cloud's region, nor a list to a lost server.
	pinned string
}

// Close closes the idle network connections. The token stays valid.
func (c *Connection) Close() { c.Provider.HTTPClient.CloseIdleConnections() }

// Compute returns a client of Nova's API.
func (c *Connection) Compute(ctx context.Context) (*gophercloud.ServiceClient, error) {
	return c.open(ctx, "compute", openstack.NewComputeV2, ComputeMicroversion)
}

// Image returns a client of Glance's API.
func (c *Connection) Image(ctx context.Context) (*gophercloud.ServiceClient, error) {
	return c.open(ctx, "image", openstack.NewImageV2, "")
}

// Network returns a client of Neutron's API.
func (c *Connection) Network(ctx context.Context) (*gophercloud.ServiceClient, error) {
	return c.open(ctx, "network", openstack.NewNetworkV2, "")
}

// Identity returns a client of Keystone's API.
func (c *Connection) Identity(ctx context.Context) (*gophercloud.ServiceClient, error) {
	return c.open(ctx, "identity", openstack.NewIdentityV3, "")
}

// BlockStorage returns a client of Cinder's API, at the microversion from which attached volumes can grow.
func (c *Connection) BlockStorage(ctx context.Context) (*gophercloud.ServiceClient, error) {
	return c.open(ctx, "block storage", openstack.NewBlockStorageV3, "3.42")
}

// LoadBalancer returns a client of Octavia's API.
func (c *Connection) LoadBalancer(ctx context.Context) (*gophercloud.ServiceClient, error) {
	return c.open(ctx, "load balancer", openstack.NewLoadBalancerV2, "")
}

// finder is a function of gophercloud that finds an API in the catalog.
type finder func(*gophercloud.ProviderClient, gophercloud.EndpointOpts) (*gophercloud.ServiceClient, error)

func (c *Connection) open(ctx context.Context, name string, find finder,
	microversion string) (*gophercloud.ServiceClient, error) {
	token := c.Token()
	client, err := c.override(name, token.Project.ID)
	if err != nil {
		return nil, err
	}
	if client == nil {
		client, err = c.locate(ctx, find)
	}
	regions := token.Regions()
	switch {
	case err != nil && c.endpoint.Region != "" && len(regions) > 0 && !slices.Contains(regions, c.endpoint.Region):
		return nil, fmt.Errorf("the cloud has no region %q (want %s in the options, region_name or $OS_REGION_NAME)",
			c.endpoint.Region, strings.Join(regions, " or "))
	case err != nil:
		return nil, fmt.Errorf("find the %s API: %w", name, err)
	}
	client.Microversion = microversion
	return client, nil
}

var versionInPath = regexp.MustCompile(`/v[0-9.]+(/|$)`)

// override returns a client for the endpoint that the settings give an API in place of the catalog's,
// or nil.
func (c *Connection) override(name, project string) (*gophercloud.ServiceClient, error) {
	kinds := pick(name == "block storage", []string{"block_storage", "volumev3", "volume"}, []string{name})
	for _, kind := range kinds {
		key := kind + "_endpoint_override"
		text := strings.ReplaceAll(c.settings.get(key), "%(project_id)s", project)
		if text == "" {
			continue
		}
		to, err := ParseAddress(text)
		if err != nil {
			return nil, fmt.Errorf("%s has the invalid %s %q (want a URL)", c.settings.origin, c.settings.spelled(key),
				text)
		}
		if !versionInPath.MatchString(to.Path) {
			to = to.JoinPath(cmp.Or(map[string]string{"compute": "v2.1", "image": "v2", "network": "v2.0"}[name], "v3"))
		}
		return &gophercloud.ServiceClient{ProviderClient: c.Provider, Type: kinds[len(kinds)-1],
			Endpoint: gophercloud.NormalizeURL(to.String())}, nil
	}
	return nil, nil
}

// Token is a part of the answer to a login.
type Token struct {
	User, Project struct{ ID, Name string }
	Catalog       []struct{ Endpoints []Endpoint }
}

// Endpoint is the URL of an API in a region.
type Endpoint struct{ ID, Region, URL string }

// Token says who has logged in, and where the APIs are. Provider.Token returns the secret.
func (c *Connection) Token() (t Token) {
	if login, ok := c.Provider.GetAuthResult().(interface{ ExtractInto(any) error }); ok {
		_ = login.ExtractInto(&t) // the SDK has decoded the same answer
	}
	return t
}

// Regions returns the names of those in the catalog, sorted.
func (t Token) Regions() (regions []string) {
	for _, entry := range t.Catalog {
		for _, endpoint := range entry.Endpoints {
			regions = append(regions, endpoint.Region)
		}
	}
	slices.Sort(regions)
	return slices.Compact(regions)
}
