// Package serviceuser has what the clients of external OpenStack services share: the login of the
// service user, requests with a user's token, and the reading of errors.
package serviceuser

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"sync"

	"github.com/gophercloud/gophercloud/v2"
	"github.com/gophercloud/gophercloud/v2/openstack"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/redirect"
)

// Account describes a service user.
type Account struct {
	AuthURL       string // v3 endpoint of the Identity service
	Username      string
	Password      string
	UserDomain    string // name; "" selects Default
	Project       string // name
	ProjectDomain string // name; "" selects Default
}

// Login returns the credentials of the account, with the scope of its project.
func (a *Account) Login() gophercloud.AuthOptions {
	return gophercloud.AuthOptions{IdentityEndpoint: a.AuthURL, Username: a.Username, Password: a.Password,
		DomainName: cmp.Or(a.UserDomain, "Default"),
		Scope:      &gophercloud.AuthScope{ProjectName: a.Project, DomainName: cmp.Or(a.ProjectDomain, "Default")}}
}

// Session is the login of a service user. It is safe for concurrent use.
type Session struct {
	account   Account
	transport http.RoundTripper
	purpose   string

	mu       sync.Mutex
	provider *gophercloud.ProviderClient // nil before the first login; guarded by mu
}

// NewSession returns a session that has not logged in yet. transport may be nil. purpose completes
// "cannot log in to URL to ...".
func NewSession(a Account, transport http.RoundTripper, purpose string) *Session {
	return &Session{account: a, transport: transport, purpose: purpose}
}

// Provider returns a client that is logged in, or KindUnavailable. The client renews its token when
// a service refuses it.
func (s *Session) Provider(ctx context.Context) (*gophercloud.ProviderClient, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.provider != nil {
		return s.provider, nil
	}
	a := &s.account
	p, err := NewProvider(a.AuthURL, s.transport)
	if err != nil {
		return nil, err
	}
	login := a.Login()
	login.AllowReauth = true
	if err := openstack.AuthenticateV3(ctx, p, &login, gophercloud.EndpointOpts{}); err != nil {
		return nil, structs.Errorf(structs.KindUnavailable, "cannot log in to %s to %s: %s", a.AuthURL, s.purpose,
			Reason(err))
	}
	s.provider = p
	return p, nil
}

// NewProvider returns a client that can log in at an Identity service. transport may be nil.
func NewProvider(authURL string, transport http.RoundTripper) (*gophercloud.ProviderClient, error) {
	p, err := openstack.NewClient(authURL)
	if err == nil {
		p.HTTPClient = httpClient(transport)
	}
	return p, err
}

func httpClient(transport http.RoundTripper) http.Client {
	return http.Client{Transport: transport, CheckRedirect: redirect.Check}
}

// WithToken returns a client that sends a user's token, and does not renew it. transport may be nil.
func WithToken(token string, transport http.RoundTripper) *gophercloud.ProviderClient {
	p := &gophercloud.ProviderClient{HTTPClient: httpClient(transport)}
	p.SetToken(token)
	return p
}

// kinds maps the status codes of refused requests to error kinds.
var kinds = map[int]structs.Kind{http.StatusBadRequest: structs.KindInvalid,
	http.StatusUnauthorized: structs.KindUnauthorized, http.StatusForbidden: structs.KindForbidden,
	http.StatusNotFound: structs.KindNotFound, http.StatusConflict: structs.KindConflict,
	http.StatusRequestEntityTooLarge: structs.KindQuota}

// Refusal is the answer of a service that has refused a request.
type Refusal struct {
	Kind   structs.Kind
	Status string // such as "Not Found"
	Body   []byte
}

// RefusalOf returns the refusal in an error of a request, or nil if the service has failed or was
// not reached.
func RefusalOf(err error) *Refusal {
	var code gophercloud.ErrUnexpectedResponseCode
	if !errors.As(err, &code) {
		return nil
	}
	kind, ok := kinds[code.Actual]
	if !ok {
		return nil
	}
	return &Refusal{Kind: kind, Status: http.StatusText(code.Actual), Body: code.Body}
}

// Reason returns the text of an error without the request and response, which may contain tokens or
// passwords.
func Reason(err error) string {
	var code gophercloud.ErrUnexpectedResponseCode
	if errors.As(err, &code) {
		return http.StatusText(code.Actual)
	}
	return err.Error()
}
