// Package cinder uses an existing OpenStack Cinder as the Block Storage service of Compute.
//
// A request of a user carries that user's token when it reads, creates or reserves a volume, so Cinder
// authorizes it. All other changes follow from the replicated state (volumes.ExternalDisk): the Keeper
// of the leader makes them as the service user, and repeats them until Cinder agrees with the state.
package cinder

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/gophercloud/gophercloud/v2"
	"github.com/hashicorp/go-hclog"

	"github.com/kilonova-cloud/kilonova/internal/uuids"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/external/serviceuser"
)

const (
	// microversion is the first one with os-complete.
	microversion = "3.44"
	// requestTimeout limits one request. Cinder itself waits a minute for a back end.
	requestTimeout = 90 * time.Second
)

// Config describes the Cinder service and the service user, who needs the roles admin and service.
type Config struct {
	Endpoint string // without a project, for example https://cinder.example.org:8776/v3
	serviceuser.Account
	Transport http.RoundTripper // nil selects the default transport
	Logger    hclog.Logger
	Now       func() time.Time // nil selects time.Now
}

// Client is a client of one Cinder service. It is safe for concurrent use.
type Client struct {
	cfg     Config
	session *serviceuser.Session
}

// New returns a client. It does not connect yet, so the agent can start while Cinder is down.
func New(c Config) *Client {
	if c.Now == nil {
		c.Now = time.Now
	}
	if c.Logger == nil {
		c.Logger = hclog.NewNullLogger()
	}
	if c.Transport == nil {
		c.Transport = http.DefaultTransport
	}
	c.Endpoint = strings.TrimRight(c.Endpoint, "/")
	return &Client{cfg: c, session: serviceuser.NewSession(c.Account, asService{c.Transport}, "use volumes")}
}

func (c *Client) now() structs.Time { return structs.TimeOf(c.cfg.Now()) }

// asService repeats the token of a request as its service token. Without one, Cinder refuses to delete
// an attachment that Compute shows.
type asService struct{ http.RoundTripper }

func (s asService) RoundTrip(r *http.Request) (*http.Response, error) {
	if token := r.Header.Get("X-Auth-Token"); token != "" {
		r = r.Clone(r.Context())
		r.Header.Set("X-Service-Token", token)
	}
	return s.RoundTripper.RoundTrip(r)
}

// API sends requests in the name of one user. Its errors have a kind, and a refusal has Cinder's message.
type API struct {
	c        *Client
	provider *gophercloud.ProviderClient
}

// As returns the API for the user with a token.
func (c *Client) As(token string) *API { return &API{c, serviceuser.WithToken(token, c.cfg.Transport)} }

// own returns the API for the service user.
func (c *Client) own(ctx context.Context) (*API, error) {
	p, err := c.session.Provider(ctx)
	return &API{c, p}, err
}

// object is a JSON object in a request.
type object = map[string]any

// call sends a request to a path below the endpoint. It sends in as JSON and decodes the response into
// out; either can be nil.
func (a *API) call(ctx context.Context, method, path string, in, out any) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	_, err := a.provider.Request(ctx, method, a.c.cfg.Endpoint+"/"+path, &gophercloud.RequestOpts{JSONBody: in,
		JSONResponse: out, MoreHeaders: map[string]string{"OpenStack-API-Version": "volume " + microversion},
		OkCodes: []int{http.StatusOK, http.StatusAccepted, http.StatusNoContent}})
	if err == nil {
		return nil
	}
	if typed, ok := errors.AsType[*structs.Error](err); ok {
		return typed // without the URL that the HTTP client has added
	}
	if r := serviceuser.RefusalOf(err); r != nil {
		return refusal(r)
	}
	a.c.cfg.Logger.Warn("request to the Block Storage service failed", "method", method, "path", path, "error",
		serviceuser.Reason(err))
	return errUnavailable
}

var errUnavailable = structs.Errorf(structs.KindUnavailable,
	"The Block Storage service is unavailable. Try again later.")

func refusal(r *serviceuser.Refusal) error {
	var body map[string]struct{ Message string } // its only key names the status
	_ = json.Unmarshal(r.Body, &body)            // a proxy may have answered with an HTML page
	message := ""
	for _, fault := range body {
		message = cmp.Or(message, fault.Message)
	}
	return structs.Errorf(r.Kind, "%s", cmp.Or(message, "The Block Storage service refused: "+r.Status+"."))
}

// one sends a request about one object, which has the key in request and response. body may be nil.
func one[T any](ctx context.Context, a *API, method, key, id string, body object) (*T, error) {
	if id != "" && !uuids.Valid(id) { // it may be another path, such as "detail"
		return nil, volumes.NotFound(strings.ToUpper(key[:1])+key[1:], id)
	}
	var in any
	if body != nil {
		in = object{key: body}
	}
	var answer map[string]*T
	if err := a.call(ctx, method, pathOf(key, id), in, &answer); err != nil {
		return nil, err
	}
	if answer[key] == nil {
		return nil, errUnavailable
	}
	return answer[key], nil
}

// pathOf returns the path of an object, or with the id "" of its collection.
func pathOf(key, id string) string { return strings.TrimSuffix(key+"s/"+url.PathEscape(id), "/") }

// list returns the objects that a query selects, from all pages.
func list[T interface{ id() string }](ctx context.Context, a *API, key string, query url.Values) ([]T, error) {
	var all []T
	for {
		var page map[string]json.RawMessage
		if err := a.call(ctx, http.MethodGet, key+"s/detail?"+query.Encode(), nil, &page); err != nil {
			return nil, err
		}
		var part []T
		if json.Unmarshal(page[key+"s"], &part) != nil {
			return nil, errUnavailable
		}
		if all = append(all, part...); len(part) == 0 || page[key+"s_links"] == nil {
			return all, nil
		}
		query.Set("marker", part[len(part)-1].id())
	}
}

// ignoreMissing returns nil for KindNotFound.
func ignoreMissing(err error) error {
	if structs.IsKind(err, structs.KindNotFound) {
		return nil
	}
	return err
}
