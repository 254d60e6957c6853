package cloud

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"

	"github.com/gophercloud/gophercloud/v2"
	"github.com/gophercloud/gophercloud/v2/openstack/config"

	"github.com/kilonova-cloud/kilonova/api"
)

// Connect finds the credentials, and logs in. The connection logs in again when its token ends, unless the
// credentials are a token themselves. ctx limits only this call.
func Connect(ctx context.Context, o Options) (*Connection, error) {
	l, err := FindLogin(ctx, o)
	if err != nil {
		return nil, err
	}
	return l.Connect(ctx)
}

// Login has credentials that are not tried yet. A program may change Auth and Endpoint, for example to choose
// another project.
type Login struct {
	Auth     gophercloud.AuthOptions
	Endpoint gophercloud.EndpointOpts
	// CAFile tells which file verifies the servers; "" for the system's certificates.
	CAFile string
	// OfMachine tells that the credentials are those of Options.MachineFile.
	OfMachine bool

	options  Options
	tls      *tls.Config
	settings settings // for the addresses and the overrides of endpoints
}

// NewLogin returns a login with credentials that the program has. It reads no clouds.yaml.
func NewLogin(auth gophercloud.AuthOptions, o Options) (*Login, error) {
	if o.Cloud != "" {
		return nil, errors.New("Options.Cloud conflicts with other credentials (want FindLogin)")
	}
	l, err := (&settings{origin: fromEnvironment}).transport(o)
	if err != nil {
		return nil, err
	}
	l.Auth = auth
	l.Auth.AllowReauth = auth.TokenID == "" && auth.Passcode == "" // those do not work a second time
	return l, nil
}

// FindLogin returns the credentials that Connect uses. It sends no request.
func FindLogin(ctx context.Context, o Options) (*Login, error) {
	c, err := o.settings()
	machine := err == nil && c.origin == fromEnvironment &&
		c.get("auth_url", "username", "user_id", "token", "application_credential_id") == ""
	if machine {
		c, err = o.machineSettings()
	}
	if err != nil {
		return nil, err
	}
	l, err := c.login(o)
	if err != nil {
		return nil, err
	}
	l.OfMachine = machine
	if o.address() == "" {
		l.settings = *c
	}
	if l.lacksPassword() {
		l.Auth.Password = os.Getenv("OS_PASSWORD")
	}
	if err := l.askPassword(ctx, c, "Password of "+cmp.Or(l.Auth.Username, l.Auth.UserID)); err != nil {
		return nil, cmp.Or(ctx.Err(), fmt.Errorf("%w (want $OS_PASSWORD)", err))
	}
	return l, nil
}

func (c *settings) login(o Options) (*Login, error) {
	l, err := c.transport(o)
	if err != nil {
		return nil, err
	}
	l.Auth, err = c.authOptions()
	return l, err
}

func (l *Login) lacksPassword() bool {
	return l.Auth.Password+l.Auth.TokenID+l.Auth.ApplicationCredentialSecret == ""
}

func (l *Login) askPassword(ctx context.Context, from *settings, prompt string) (err error) {
	switch {
	case !l.lacksPassword():
		return nil
	case l.options.AskPassword == nil:
		return from.lacks("password")
	}
	if l.Auth.Password, err = l.options.AskPassword(ctx, prompt); err != nil {
		return fmt.Errorf("%w, and %w", from.lacks("password"), err)
	}
	return nil
}

// AuthURL returns that of the credentials, at the first server of Options.Address if that has any.
func (l *Login) AuthURL() (string, error) {
	servers, err := l.options.servers(&settings{})
	if err != nil {
		return "", err
	}
	return l.authURLAt(servers)
}

// authURLAt replaces the host of the auth URL by the current one of servers, which may be nil.
func (l *Login) authURLAt(servers *api.Servers) (string, error) {
	configured := cmp.Or(l.Auth.IdentityEndpoint, DefaultAddress+identityPath)
	if servers == nil {
		return configured, nil
	}
	auth, err := url.Parse(configured)
	if err != nil {
		return "", errors.New("invalid auth URL") // it may have a password
	}
	to, _ := url.Parse(servers.Current()) // NewServers has checked it
	auth.Scheme, auth.Host = to.Scheme, to.Host
	return auth.String(), nil
}

// Connect logs in. If no server gives it a token, the error is a *LoginError.
func (l *Login) Connect(ctx context.Context) (*Connection, error) {
	servers, err := l.options.servers(&l.settings)
	if err != nil {
		return nil, err
	}
	authURL, err := l.authURLAt(servers)
	if err != nil {
		return nil, err
	}
	client := l.httpClient(servers)
	c, err := l.connectAt(ctx, authURL, client)
	redirected := l.Auth.IdentityEndpoint != "" && l.Auth.IdentityEndpoint != authURL
	answered := !errors.As(err, new(*url.Error))
	// A server without the Identity API has a Keystone.
	if err != nil && redirected && answered && lacksPath(ctx, &client, servers.Current(), identityPath) {
		authURL = l.Auth.IdentityEndpoint
		c, err = l.connectAt(ctx, authURL, client)
	}
	if err != nil {
		return nil, newLoginError(authURL, servers, err)
	}
	native := api.Config{Address: authURL, HTTP: &client, Token: tokenFunc(c.Provider),
		Region: c.chooseRegion(l.options.region(), authURL, servers != nil)}
	switch {
	case servers != nil:
		native.Address = servers.Current()
	case c.Token().ownIdentities() == nil:
		c.findAgent(ctx, &native)
	}
	if c.API, err = l.options.newClient(native); err != nil {
		return nil, err
	}
	return c, nil
}

// connectAt returns a connection without API.
func (l *Login) connectAt(ctx context.Context, authURL string, client http.Client) (*Connection, error) {
	auth := l.Auth
	auth.IdentityEndpoint = authURL
	client.Transport = sdkTransport{next: client.Transport, stale: l.options.Stale}
	provider, err := config.NewProviderClient(ctx, auth, config.WithHTTPClient(client))
	if err != nil {
		return nil, err
	}
	return &Connection{Provider: provider, endpoint: l.Endpoint, settings: l.settings}, nil
}

func (o Options) newClient(c api.Config) (*api.Client, error) {
	client, err := api.New(c)
	if err == nil && o.Stale {
		client = client.Stale()
	}
	return client, err
}

// tokenFunc returns the login's token to the native client, and logs in again for a fresh one.
func tokenFunc(provider *gophercloud.ProviderClient) api.TokenFunc {
	return func(ctx context.Context, fresh bool) (string, error) {
		token := provider.Token()
		if fresh {
			if err := provider.Reauthenticate(ctx, token); err != nil {
				return "", Explain(err)
			}
			token = provider.Token()
		}
		return token, nil
	}
}

// ConnectOpenStack logs in to a second cloud, o.Cloud, which may be any OpenStack. The connection has no API. It
// takes no address, region or password from the environment, so that neither cloud gets the secrets of the other.
func ConnectOpenStack(ctx context.Context, o Options) (*Connection, error) {
	if o.Address != "" || o.Stale {
		return nil, errors.New("Options.Address and Options.Stale are for Kilonova (want Connect)")
	}
	c, err := readCloud(o.Cloud, o.cloudsFiles()...)
	if err != nil {
		return nil, err
	}
	if c.get("auth_url") == "" {
		return nil, c.lacks("auth_url")
	}
	o.CAFile = cmp.Or(o.CAFile, c.get("cacert"))
	l, err := c.login(o)
	if err != nil {
		return nil, err
	}
	if err := l.askPassword(ctx, c, "Password in the cloud "+o.Cloud); err != nil {
		return nil, err
	}
	l.settings = *c
	l.Endpoint.Region = cmp.Or(o.Region, l.Endpoint.Region)
	connection, err := l.connectAt(ctx, l.Auth.IdentityEndpoint, l.httpClient(nil))
	if err != nil {
		return nil, newLoginError(l.Auth.IdentityEndpoint, nil, err)
	}
	connection.noAgent = errors.New("this connection has only the OpenStack APIs (want Connect)")
	return connection, nil
}

// Anonymous returns a client of /v1 without credentials, as for Health and Bootstrap. It takes no region from the
// environment, because such requests have a secret of the server at the address.
func Anonymous(ctx context.Context, o Options) (_ *api.Client, err error) {
	c := &settings{origin: fromEnvironment}
	if o.address() == "" { // else a named cloud need not exist yet
		if c, err = o.settings(); err != nil {
			return nil, err
		}
	}
	servers, err := o.servers(c)
	if err != nil {
		return nil, err
	}
	address := cmp.Or(c.get("auth_url"), DefaultAddress)
	if servers != nil {
		address = servers.Current()
	}
	if _, err := ParseAddress(address); err != nil {
		return nil, err
	}
	l, err := c.transport(o)
	if err != nil {
		return nil, err
	}
	client := l.httpClient(servers)
	if servers == nil && lacksPath(ctx, &client, address, agentPath) {
		return nil, fmt.Errorf("%s is no server of Kilonova (want $KILONOVA_ADDR)", originOf(address))
	}
	return o.newClient(api.Config{Address: address, HTTP: &client, Region: o.Region})
}
