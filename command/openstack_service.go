package command

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"

	"github.com/gophercloud/gophercloud/v2"
	"github.com/gophercloud/gophercloud/v2/openstack"
)

// service is the client of one OpenStack API.
type service struct {
	*gophercloud.ServiceClient
	project string                    // of the token; "" if it has none
	user    struct{ ID, Name string } // of the token
}

// call sends body as JSON to a path below the API's endpoint, and decodes the answer. Both may be nil.
func (in *service) call(ctx context.Context, method, path string, body, answer any) error {
	options := &gophercloud.RequestOpts{JSONBody: body, KeepResponseBody: true,
		OkCodes: []int{http.StatusOK, http.StatusCreated, http.StatusAccepted, http.StatusNoContent}}
	response, err := in.Request(ctx, method, in.ServiceURL(path), options)
	if err != nil {
		return friendly(err)
	}
	defer response.Body.Close()
	if answer == nil {
		return nil
	}
	if err := json.NewDecoder(response.Body).Decode(answer); err != nil {
		return fmt.Errorf("decode the response to %s: %w", response.Request.URL.Path, err)
	}
	return nil
}

// unlessGone returns nil for the answer 404, and else err.
func unlessGone(err error) error {
	if gophercloud.ResponseCodeIs(err, http.StatusNotFound) {
		return nil
	}
	return err
}

func (c *connection) computeAPI() (*service, error) {
	return c.open("compute", openstack.NewComputeV2, computeMicroversion)
}

func (c *connection) imageAPI() (*service, error) { return c.open("image", openstack.NewImageV2, "") }

func (c *connection) networkAPI() (*service, error) {
	return c.open("network", openstack.NewNetworkV2, "")
}

func (c *connection) identityAPI() (*service, error) {
	return c.open("identity", openstack.NewIdentityV3, "")
}

// volumeAPI asks for the microversion from which attached volumes can grow.
func (c *connection) volumeAPI() (*service, error) {
	return c.open("block storage", openstack.NewBlockStorageV3, "3.42")
}

// open finds an API in the catalog.
func (c *connection) open(name string,
	find func(*gophercloud.ProviderClient, gophercloud.EndpointOpts) (*gophercloud.ServiceClient, error),
	microversion string) (*service, error) {
	client, err := find(c.provider, c.endpoint)
	token := c.token()
	if named, wrong := c.override(name, token.Project.ID); wrong != nil {
		return nil, wrong
	} else if named != nil {
		client, err = named, nil
	}
	if regions := token.regions(); err != nil && c.endpoint.Region != "" && len(regions) > 0 &&
		!slices.Contains(regions, c.endpoint.Region) {
		return nil, fmt.Errorf("the cloud has no region %q (want %s in -region, region_name or $OS_REGION_NAME)",
			c.endpoint.Region, strings.Join(regions, " or "))
	}
	if err != nil {
		return nil, fmt.Errorf("find the %s API: %w", name, err)
	}
	client.Microversion = microversion
	return &service{client, token.Project.ID, token.User}, nil
}

var versionInPath = regexp.MustCompile(`/v[0-9.]+(/|$)`)

// override returns a client for the endpoint that the settings give an API in place of the catalog's,
// or nil.
func (c *connection) override(name, project string) (*gophercloud.ServiceClient, error) {
	kinds := pick(name == "block storage", []string{"block_storage", "volumev3", "volume"}, []string{name})
	for _, kind := range kinds {
		key := kind + "_endpoint_override"
		text := strings.ReplaceAll(c.settings.get(key), "%(project_id)s", project)
		if text == "" {
			continue
		}
		to, err := parseAddress(text)
		if err != nil {
			return nil, fmt.Errorf("%s has the invalid %s %q (want a URL)", c.settings.origin, c.settings.spelled(key),
				text)
		}
		if !versionInPath.MatchString(to.Path) {
			to = to.JoinPath(cmp.Or(map[string]string{"compute": "v2.1", "image": "v2", "network": "v2.0"}[name], "v3"))
		}
		return &gophercloud.ServiceClient{ProviderClient: c.provider, Type: kinds[len(kinds)-1],
			Endpoint: gophercloud.NormalizeURL(to.String())}, nil
	}
	return nil, nil
}

// tokenFacts is what commands need of the answer to a login.
type tokenFacts struct {
	User, Project struct{ ID, Name string }
	Catalog       []struct {
		Endpoints []struct{ ID, Region, URL string }
	}
}

func (c *connection) token() (facts tokenFacts) {
	if login, ok := c.provider.GetAuthResult().(interface{ ExtractInto(any) error }); ok {
		_ = login.ExtractInto(&facts) // the SDK has decoded the same answer
	}
	return facts
}

func (t *tokenFacts) regions() (regions []string) {
	for _, entry := range t.Catalog {
		for _, endpoint := range entry.Endpoints {
			regions = append(regions, endpoint.Region)
		}
	}
	slices.Sort(regions)
	return slices.Compact(regions)
}

// compute returns the compute API's client for the SDK.
func (c *connection) compute() (*gophercloud.ServiceClient, error) { return sdkClient(c.computeAPI()) }

// image returns the image API's client for the SDK.
func (c *connection) image() (*gophercloud.ServiceClient, error) { return sdkClient(c.imageAPI()) }

func sdkClient(in *service, err error) (*gophercloud.ServiceClient, error) {
	if err != nil {
		return nil, err
	}
	return in.ServiceClient, nil
}
