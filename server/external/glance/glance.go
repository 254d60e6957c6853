// Package glance uses an existing OpenStack Glance as the Image service: instances are built from
// its images, and snapshots are stored there.
//
// Glance authorizes the access of users, because requests carry the caller's token. What hosts need
// to know about an image in use is copied to the replicated state (images.Image.External). Hosts
// get the data from Glance through a server, verify its SHA-512 and cache it. Servers read and
// write the data with a service user.
package glance

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"strings"
	"time"

	"github.com/gophercloud/gophercloud/v2"
	"github.com/hashicorp/go-hclog"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/external/serviceuser"
)

// Config describes the Glance service and the service user. The user's role must permit reading, changing and
// deleting any image and uploading data for any project; admin does by Glance's defaults.
type Config struct {
	Endpoint      string   // as in the service catalog, for example https://glance.example.org:9292
	Fallbacks     []string // further endpoints of the same service
	AuthURL       string   // v3 endpoint of the Identity service that Glance uses
	Username      string
	Password      string
	UserDomain    string            // name; "" selects Default
	Project       string            // name
	ProjectDomain string            // name; "" selects Default
	PageSize      int               // images per page of a list; 0 selects 500
	Timeout       time.Duration     // limit for one request without image data; 0 selects 30 s
	Transport     http.RoundTripper // nil selects the default transport
	Logger        hclog.Logger
	Now           func() time.Time // nil selects time.Now
}

// Client is a client of one Glance service. It is safe for concurrent use.
type Client struct {
	cfg     Config
	log     hclog.Logger
	session *serviceuser.Session
}

// New returns a client. It does not connect yet, so the agent can start while Glance is down.
func New(c Config) *Client {
	if c.Timeout == 0 {
		c.Timeout = 30 * time.Second
	}
	if c.PageSize == 0 {
		c.PageSize = 500
	}
	if c.Now == nil {
		c.Now = time.Now
	}
	if c.Logger == nil {
		c.Logger = hclog.NewNullLogger()
	}
	c.Endpoint = root(c.Endpoint)
	if len(c.Fallbacks) > 0 {
		f := &failover{endpoints: []string{c.Endpoint}, next: cmp.Or(c.Transport, http.DefaultTransport), log: c.Logger}
		for _, endpoint := range c.Fallbacks {
			f.endpoints = append(f.endpoints, root(endpoint))
		}
		c.Transport = f
	}
	account := serviceuser.Account{AuthURL: c.AuthURL, Username: c.Username, Password: c.Password,
		UserDomain: c.UserDomain, Project: c.Project, ProjectDomain: c.ProjectDomain}
	return &Client{cfg: c, log: c.Logger, session: serviceuser.NewSession(account, c.Transport, "access images")}
}

// root removes the version that many catalogs have in an endpoint. With it, Glance would answer 404 for every image.
func root(endpoint string) string { return strings.TrimSuffix(strings.TrimRight(endpoint, "/"), "/v2") }

func (c *Client) now() structs.Time { return structs.TimeOf(c.cfg.Now()) }

func (c *Client) service(p *gophercloud.ProviderClient) *gophercloud.ServiceClient {
	return &gophercloud.ServiceClient{ProviderClient: p, Endpoint: c.cfg.Endpoint + "/", ResourceBase: c.cfg.Endpoint +
		"/v2/", Type: "image"}
}

// withToken returns a client that sends a user's token. The token is not renewed.
func (c *Client) withToken(token string) *gophercloud.ServiceClient {
	return c.service(serviceuser.WithToken(token, c.cfg.Transport))
}

// ownSession returns a client that is logged in as the service user. It renews its token when
// Glance refuses it.
func (c *Client) ownSession(ctx context.Context) (*gophercloud.ServiceClient, error) {
	p, err := c.session.Provider(ctx)
	if err != nil {
		return nil, err
	}
	return c.service(p), nil
}

// Check logs in and sends a request, so that a wrong address or password is reported when the agent
// starts.
func (c *Client) Check(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, c.cfg.Timeout)
	defer cancel()
	g, err := c.ownSession(ctx)
	if err != nil {
		return err
	}
	return c.call(ctx, g, http.MethodGet, "images?limit=1", nil, nil, nil)
}

// call sends a request to a path below /v2/. It sends in as JSON and decodes the response into out;
// either can be nil.
func (c *Client) call(ctx context.Context, g *gophercloud.ServiceClient, method, path string, header map[string]string,
	in, out any) error {
	ctx, cancel := context.WithTimeout(ctx, c.cfg.Timeout)
	defer cancel()
	resp, err := g.Request(ctx, method, g.ResourceBase+path, &gophercloud.RequestOpts{
		JSONBody: in, JSONResponse: out, MoreHeaders: header, KeepResponseBody: out == nil,
		OkCodes: []int{http.StatusOK, http.StatusCreated, http.StatusNoContent}})
	if resp != nil && out == nil {
		_ = resp.Body.Close()
	}
	return c.failure(err)
}

// failure converts an error of Glance to one with a kind. The body of the response is dropped: it
// is often an HTML page.
func (c *Client) failure(err error) error {
	if err == nil {
		return nil
	}
	if typed, ok := errors.AsType[*structs.Error](err); ok {
		return typed // without the URL that the HTTP client has added
	}
	if refusal := serviceuser.RefusalOf(err); refusal != nil {
		if refusal.Kind == structs.KindQuota { // Glance's 413 is about the size of the data
			refusal.Kind = structs.KindTooLarge
		}
		return structs.Errorf(refusal.Kind, "The Image service refused: %s.", refusal.Status)
	}
	c.log.Warn("request to the Image service failed", "endpoint", c.cfg.Endpoint, "error", serviceuser.Reason(err))
	return structs.Errorf(structs.KindUnavailable, "The Image service is unavailable. Try again later.")
}
