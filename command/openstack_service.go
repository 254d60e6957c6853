package command

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"

	"github.com/gophercloud/gophercloud/v2"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/api/cloud"
)

// service is the client of one OpenStack API, or of /v1.
type service struct {
	*gophercloud.ServiceClient
	native  *api.Client               // in place of ServiceClient
	project string                    // of the token; "" if it has none
	user    struct{ ID, Name string } // of the token
}

// call sends body as JSON to a path below the API's endpoint, and decodes the answer. Both may be nil.
func (in *service) call(ctx context.Context, method, path string, body, answer any) error {
	if in.native != nil {
		return in.native.Call(ctx, method, "/"+path, body, answer)
	}
	options := &gophercloud.RequestOpts{JSONBody: body, KeepResponseBody: true,
		OkCodes: []int{http.StatusOK, http.StatusCreated, http.StatusAccepted, http.StatusNoContent}}
	response, err := in.Request(ctx, method, in.ServiceURL(path), options)
	if err != nil {
		return cloud.Explain(err)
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
	if cloud.IsStatus(err, http.StatusNotFound) {
		return nil
	}
	return err
}

func (c *connection) computeAPI() (*service, error) { return c.open(c.clients.Compute) }

func (c *connection) imageAPI() (*service, error) { return c.open(c.clients.Image) }

func (c *connection) networkAPI() (*service, error) { return c.open(c.clients.Network) }

func (c *connection) identityAPI() (*service, error) { return c.open(c.clients.Identity) }

func (c *connection) volumeAPI() (*service, error) { return c.open(c.clients.BlockStorage) }

func (c *connection) nativeAPI() (*service, error) { return &service{native: c.native}, nil }

func (c *connection) open(find func(context.Context) (*gophercloud.ServiceClient, error)) (*service, error) {
	client, err := find(c.ctx)
	if err != nil {
		return nil, err
	}
	token := c.token()
	return &service{ServiceClient: client, project: token.Project.ID, user: token.User}, nil
}

func (c *connection) token() cloud.Token { return c.clients.Token() }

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
