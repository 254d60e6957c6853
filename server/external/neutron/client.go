// Package neutron uses an existing OpenStack Neutron as the Network service of Compute.
//
// Requests of users carry their token, so Neutron authorizes them: what they see, the ports of
// their instances, and their quota. Only a service user may bind ports to hosts. What hosts, guests
// and lists of instances need to know about ports is copied to the replicated state
// (networks.ExternalDevice), as in Nova's info cache.
package neutron

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"math"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"

	"github.com/gophercloud/gophercloud/v2"
	"github.com/hashicorp/go-hclog"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/external/serviceuser"
)

// Config describes the Neutron service and the service user, who needs the roles admin and service
// by Neutron's defaults.
type Config struct {
	Endpoint string // as in the service catalog, for example https://neutron.example.org:9696
	serviceuser.Account
	Timeout   time.Duration     // limit for one request; 0 selects 60 s
	Transport http.RoundTripper // nil selects the default transport
	Logger    hclog.Logger
	Now       func() time.Time // nil selects time.Now
}

// Client is a client of one Neutron service. It is safe for concurrent use.
type Client struct {
	cfg     Config
	log     hclog.Logger
	session *serviceuser.Session

	started structs.Time
	// changed has the instances whose ports must be read again; see Changed.
	changed chan structs.InstanceID

	mu         sync.Mutex
	extensions map[string]bool // nil before the first request; guarded by mu
}

// New returns a client. It does not connect yet, so the agent can start while Neutron is down.
func New(c Config) *Client {
	c.Timeout = cmp.Or(c.Timeout, time.Minute)
	if c.Now == nil {
		c.Now = time.Now
	}
	if c.Logger == nil {
		c.Logger = hclog.NewNullLogger()
	}
	c.Endpoint = strings.TrimSuffix(strings.TrimRight(c.Endpoint, "/"), "/v2.0") // some catalogs have the version
	return &Client{cfg: c, log: c.Logger, started: structs.TimeOf(c.Now()),
		session: serviceuser.NewSession(c.Account, c.Transport, "use networks"),
		changed: make(chan structs.InstanceID, 1024)}
}

// Now returns the time for commands.
func (c *Client) Now() time.Time { return c.cfg.Now() }

func (c *Client) now() structs.Time { return structs.TimeOf(c.cfg.Now()) }

// API sends requests in the name of one user.
type API struct {
	c       *Client
	service *gophercloud.ServiceClient
}

func (c *Client) api(p *gophercloud.ProviderClient) *API {
	return &API{c, &gophercloud.ServiceClient{ProviderClient: p, Endpoint: c.cfg.Endpoint + "/",
		ResourceBase: c.cfg.Endpoint + "/v2.0/", Type: "network"}}
}

// As returns the API for the user with a token. The token is not renewed.
func (c *Client) As(token string) *API { return c.api(serviceuser.WithToken(token, c.cfg.Transport)) }

// Own returns the API for the service user. It renews its token when Neutron refuses it.
func (c *Client) Own(ctx context.Context) (*API, error) {
	p, err := c.session.Provider(ctx)
	if err != nil {
		return nil, err
	}
	return c.api(p), nil
}

// extension reports whether Neutron has an API extension.
func (c *Client) extension(ctx context.Context, a *API, alias string) (bool, error) {
	c.mu.Lock()
	known := c.extensions
	c.mu.Unlock()
	if known == nil {
		list, err := List[extension](ctx, a, nil)
		if err != nil {
			return false, err
		}
		known = map[string]bool{}
		for _, e := range list {
			known[e.Alias] = true
		}
		c.mu.Lock()
		c.extensions = known
		c.mu.Unlock()
	}
	return known[alias], nil
}

// call sends a request to a path below /v2.0/, or to a URL. It sends in as JSON and decodes the
// response into out; either can be nil.
func (a *API) call(ctx context.Context, method, path string, in, out any) error {
	ctx, cancel := context.WithTimeout(ctx, a.c.cfg.Timeout)
	defer cancel()
	if !strings.HasPrefix(path, "http") {
		path = a.service.ResourceBase + path
	}
	resp, err := a.service.Request(ctx, method, path, &gophercloud.RequestOpts{
		JSONBody: in, JSONResponse: out, KeepResponseBody: out == nil,
		OkCodes: []int{http.StatusOK, http.StatusCreated, http.StatusNoContent}})
	if resp != nil && out == nil {
		_ = resp.Body.Close()
	}
	return a.c.failure(err)
}

// resource is an object of the API.
type resource interface {
	// names returns the keys of one object and of a list in JSON, and the path of the collection.
	names() (one, many, path string)
}

// namesOf returns the names of a type.
func namesOf[T resource]() (one, many, path string) {
	var zero T
	return zero.names()
}

// List returns the objects that a query selects. It follows the links of paged lists.
func List[T resource](ctx context.Context, a *API, query url.Values) ([]T, error) {
	_, many, path := namesOf[T]()
	var all []T
	for next := path + "?" + query.Encode(); next != ""; {
		page := map[string]json.RawMessage{}
		if err := a.call(ctx, http.MethodGet, next, nil, &page); err != nil {
			return nil, err
		}
		var list []T
		if err := json.Unmarshal(page[many], &list); err != nil {
			return nil, a.c.failure(err)
		}
		all = append(all, list...)
		next = ""
		if len(list) > 0 {
			next = nextPage(page[many+"_links"])
		}
	}
	return all, nil
}

// nextPage returns the URL of the next page, or "".
func nextPage(links json.RawMessage) string {
	var list []struct{ Rel, Href string }
	_ = json.Unmarshal(links, &list) // there are no links if the list is not paged
	for _, l := range list {
		if l.Rel == "next" {
			return l.Href
		}
	}
	return ""
}

// maxIDs bounds the ids in one query, so that URLs stay below the limits of proxies.
const maxIDs = 50

// ListBy returns the objects whose attribute key has one of the values.
func ListBy[T resource, V ~string](ctx context.Context, a *API, key string, values []V) ([]T, error) {
	var all []T
	for len(values) > 0 {
		n := min(maxIDs, len(values))
		query := url.Values{}
		for _, v := range values[:n] {
			query.Add(key, string(v))
		}
		list, err := List[T](ctx, a, query)
		if err != nil {
			return nil, err
		}
		all, values = append(all, list...), values[n:]
	}
	return all, nil
}

// write sends one object, and returns the answer.
func write[T resource](ctx context.Context, a *API, method, suffix string, body any) (*T, error) {
	one, _, path := namesOf[T]()
	var answer map[string]*T
	var in any
	if body != nil {
		in = map[string]any{one: body}
	}
	if err := a.call(ctx, method, path+suffix, in, &answer); err != nil {
		return nil, err
	}
	if answer[one] == nil {
		return nil, structs.Errorf(structs.KindUnavailable, "The Network service sent an answer without %q.", one)
	}
	return answer[one], nil
}

// Show returns an object.
func Show[T resource](ctx context.Context, a *API, id string) (*T, error) {
	return write[T](ctx, a, http.MethodGet, "/"+url.PathEscape(id), nil)
}

// Create creates an object from a JSON object.
func Create[T resource](ctx context.Context, a *API, body any) (*T, error) {
	return write[T](ctx, a, http.MethodPost, "", body)
}

// CreateAll creates all objects or none.
func CreateAll[T resource](ctx context.Context, a *API, bodies []any) ([]T, error) {
	_, many, path := namesOf[T]()
	var answer map[string][]T
	if err := a.call(ctx, http.MethodPost, path, map[string]any{many: bodies}, &answer); err != nil {
		return nil, err
	}
	return answer[many], nil
}

// Update changes the attributes that the JSON object has.
func Update[T resource](ctx context.Context, a *API, id string, body any) (*T, error) {
	return write[T](ctx, a, http.MethodPut, "/"+url.PathEscape(id), body)
}

// FreePorts returns how many ports the quota of a project still allows.
func (c *Client) FreePorts(ctx context.Context, project string) (int, error) {
	a, err := c.Own(ctx)
	if err != nil {
		return 0, err
	}
	q, err := write[Quota](ctx, a, http.MethodGet, "/"+url.PathEscape(project)+"/details", nil)
	switch {
	case err != nil:
		return 0, err
	case q.Port.Limit < 0:
		return math.MaxInt32, nil
	}
	return max(0, q.Port.Limit-q.Port.Used-q.Port.Reserved), nil
}

// Delete deletes an object.
func Delete[T resource](ctx context.Context, a *API, id string) error {
	_, _, path := namesOf[T]()
	return a.call(ctx, http.MethodDelete, path+"/"+url.PathEscape(id), nil, nil)
}

// Types of errors that Compute distinguishes. They are the Reason of structs.Error.
const (
	OverQuota  = "OverQuota"
	NoAddress  = "IpAddressGenerationFailure"
	NoExternal = "ExternalIpAddressExhausted"
)

// ReasonOf returns the type that Neutron gave an error, or "".
func ReasonOf(err error) string {
	var e *structs.Error
	if errors.As(err, &e) {
		return e.Reason
	}
	return ""
}

// failure converts an error of Neutron to one with a kind. A refusal keeps Neutron's message, which
// says what is wrong with the request.
func (c *Client) failure(err error) error {
	if err == nil {
		return nil
	}
	if typed, ok := errors.AsType[*structs.Error](err); ok {
		return typed // without the URL that the HTTP client has added
	}
	if r := serviceuser.RefusalOf(err); r != nil {
		return refusal(r)
	}
	c.log.Warn("request to the Network service failed", "endpoint", c.cfg.Endpoint, "error",
		serviceuser.Reason(err))
	return structs.Errorf(structs.KindUnavailable, "The Network service is unavailable. Try again later.")
}

func refusal(r *serviceuser.Refusal) error {
	var body struct {
		NeutronError struct{ Type, Message string }
	}
	_ = json.Unmarshal(r.Body, &body) // a proxy may have answered with an HTML page
	message := cmp.Or(body.NeutronError.Message, "The Network service refused: "+r.Status+".")
	if body.NeutronError.Type == OverQuota {
		r.Kind = structs.KindQuota
	}
	e := structs.Errorf(r.Kind, "%s", message)
	e.Reason = body.NeutronError.Type
	return e
}
