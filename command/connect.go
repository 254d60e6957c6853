package command

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"net/url"
	"os"
	"strings"

	"github.com/gophercloud/gophercloud/v2"
	"github.com/gophercloud/gophercloud/v2/openstack/config"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/command/agent"
	"github.com/kilonova-cloud/kilonova/plugins/redirect"
	"github.com/kilonova-cloud/kilonova/server/identity"
	"github.com/kilonova-cloud/kilonova/version"
)

// defaultAddress is the HTTP address of a development agent.
const defaultAddress = "http://127.0.0.1:4746"

// computeMicroversion is the microversion of all requests. From 2.37 on networks can be "auto",
// from 2.47 on servers include their flavor.
const computeMicroversion = "2.90"

// generalFlags choose the agent and the credentials.
type generalFlags struct {
	address  string
	cloud    string
	region   string
	caCert   string
	insecure bool
	stale    bool
	debug    bool
	log      *session // gets the lines of -debug
	// servers is set by useServers if the user has named several.
	servers *api.Servers
}

func (g *generalFlags) register(set *flag.FlagSet) {
	set.StringVar(&g.address, "address", "", "`URL` of any server's HTTP API, for example "+defaultAddress+
		", or several with commas between them. Default: $KILONOVA_ADDR, else the cloud's kilonova_addresses, else "+
		"the host of its auth URL, or with a Keystone that of its Compute API")
	set.Func("cloud", "`NAME` of the cloud in clouds.yaml with the address and credentials. "+
		"Default: $OS_CLOUD, else $OS_AUTH_URL and the other OS_ variables, else the cloud of kilonova init",
		func(name string) error {
			g.cloud = name
			return usageIf(name == "", "want the name of a cloud") // an unset variable must not choose another one
		})
	set.StringVar(&g.region, "region", "", "`NAME` of the region. Default: $KILONOVA_REGION, else that of -address, "+
		"else the cloud's")
	set.BoolVar(&g.debug, "debug", false, "Print each request's URL, status, id and duration to stderr")
	set.StringVar(&g.caCert, "ca-cert", "", "`FILE` with the CA certificate to verify the agent with. Default: "+
		"$OS_CACERT, else the cloud's")
	set.BoolVar(&g.insecure, "insecure", false, "Do not verify the agent's certificate")
	set.BoolVar(&g.stale, "stale", false, "Log in and read hosts, instances, operations and volumes even if the "+
		"server has no leader. The answer may be old")
}

// login holds the credentials, and the endpoint to get a token from.
type login struct {
	auth     gophercloud.AuthOptions
	endpoint gophercloud.EndpointOpts
	tls      *tls.Config
	caFile   string        // CA file of tls, "" for the system's
	settings cloudSettings // for the overrides of endpoints
	machine  bool          // the credentials are those of machineClouds
}

var errNoCredentials = errors.New("no credentials: name a cloud of a clouds.yaml with -cloud or " +
	"$OS_CLOUD, or set $OS_AUTH_URL, $OS_USERNAME, " +
	"$OS_PASSWORD and $OS_PROJECT_NAME; `kilonova init` and `kilonova agent -dev` write a clouds.yaml, " +
	"`kilonova identity bootstrap` creates the first user of a new cluster")

// settings returns those of the named cloud, else those of the environment.
func (g *generalFlags) settings() (*cloudSettings, error) {
	environment, err := environmentSettings()
	name := cmp.Or(g.cloud, os.Getenv("OS_CLOUD"))
	if err != nil || name == "" || name == "envvars" && environment.get("auth_url") != "" {
		return environment, err
	}
	c, err := readCloud(name, cloudsFiles()...)
	if err == nil && c.get("auth_url") == "" && g.explicitAddress() == "" {
		return nil, c.lacks(pick(len(c.values) == 0, "auth section", "auth_url"))
	}
	return c, err
}

// login returns the credentials of the named cloud, else those of the environment, else those that
// `kilonova init` has written. It asks for a missing password.
func (s *session) login(ctx context.Context) (*login, error) {
	c, err := s.general.settings()
	machine := err == nil && c.origin == fromEnvironment &&
		c.get("auth_url", "username", "user_id", "token", "application_credential_id") == ""
	if machine {
		c, err = s.general.machineSettings()
	}
	if err != nil {
		return nil, err
	}
	l, err := c.transport(&s.general)
	if err != nil {
		return nil, err
	}
	l.machine = machine
	if s.general.explicitAddress() == "" {
		l.settings = *c
	}
	l.auth, err = c.authOptions()
	if err != nil || l.auth.Password+l.auth.TokenID+l.auth.ApplicationCredentialSecret != "" {
		return l, err
	}
	l.auth.Password, err = s.askPassword(ctx, "Password of "+cmp.Or(l.auth.Username, l.auth.UserID))
	if errors.Is(err, errNoTerminal) {
		err = fmt.Errorf("%w, and %w (want $OS_PASSWORD)", c.lacks("password"), err)
	}
	return l, err
}

func (g *generalFlags) machineSettings() (*cloudSettings, error) {
	_, err := os.ReadFile(machineClouds)
	switch {
	case g.explicitAddress() != "": // the password of this machine's cloud must not go to another one
		return nil, errNoCredentials
	case errors.Is(err, fs.ErrPermission):
		return nil, fmt.Errorf("no credentials: only the user who ran `kilonova init` can read %s (want that "+
			"user, sudo, or -cloud with a clouds.yaml of your own)", machineClouds)
	case err != nil:
		return nil, errNoCredentials
	}
	return readCloud(agent.AdminCloud, machineClouds)
}

// explicitAddress returns the address of the agent that the user has named, or "". Of several, the one in use.
func (g *generalFlags) explicitAddress() string {
	if g.servers != nil {
		return g.servers.Current()
	}
	return cmp.Or(g.address, os.Getenv("KILONOVA_ADDR"))
}

// useServers reads the addresses of the flag, the environment or a cloud, unless that is done.
func (g *generalFlags) useServers(c *cloudSettings) error {
	named := cmp.Or(g.explicitAddress(), c.get("kilonova_addresses"))
	if g.servers != nil || (named == g.explicitAddress() && !strings.Contains(named, ",")) {
		return nil
	}
	servers, err := api.NewServers(strings.Fields(strings.ReplaceAll(named, ",", " "))...)
	if err != nil {
		return usagef("%v", err)
	}
	g.servers = servers
	return nil
}

// connection is a logged-in session with a cluster.
type connection struct {
	provider *gophercloud.ProviderClient
	endpoint gophercloud.EndpointOpts
	settings cloudSettings // for the overrides of endpoints
	native   *api.Client
	noAgent  error       // set if native has the address of a Keystone
	home     *connection // as it was before enter
	password string      // of the login, if it has used one
	// allProjects includes the items of other projects; for administrators.
	allProjects bool
}

// connect logs in and returns the connection.
func (s *session) connect(ctx context.Context) (*connection, error) {
	l, err := s.login(ctx)
	if err != nil {
		return nil, err
	}
	return s.general.connect(ctx, l)
}

// refusedLogin is the error of wrong credentials.
type refusedLogin struct{ error }

func (g *generalFlags) connect(ctx context.Context, l *login) (*connection, error) {
	configured := l.auth.IdentityEndpoint
	if err := g.useServers(&l.settings); err != nil {
		return nil, err
	}
	if err := l.redirect(g.explicitAddress()); err != nil {
		return nil, err
	}
	client := g.httpClient(l.tls)
	retrying := client
	retrying.Transport = retryTransport{client.Transport} // the native client retries by itself
	provider, err := config.NewProviderClient(ctx, l.auth, config.WithHTTPClient(retrying))
	redirected := configured != "" && configured != l.auth.IdentityEndpoint
	answered := !errors.As(err, new(*url.Error))
	// A server without the Identity API has a Keystone.
	if err != nil && redirected && answered && lacksPath(ctx, &client, g.explicitAddress(), identity.Identity.Path) {
		l.auth.IdentityEndpoint = configured
		provider, err = config.NewProviderClient(ctx, l.auth, config.WithHTTPClient(retrying))
	}
	if err != nil {
		failed := fmt.Errorf("log in at %s: %w%s", l.auth.IdentityEndpoint, friendly(err), g.loginAdvice(l, err))
		if gophercloud.ResponseCodeIs(err, http.StatusUnauthorized) {
			failed = refusedLogin{failed}
		}
		return nil, failed
	}
	provider.UserAgent.Prepend("kilonova/" + version.Number())
	c := &connection{provider: provider, endpoint: l.endpoint, settings: l.settings, password: l.auth.Password}
	native := api.Config{Address: cmp.Or(g.explicitAddress(), l.auth.IdentityEndpoint), HTTP: &client,
		Token: tokenFunc(provider), Region: g.chooseRegion(ctx, c, l.auth.IdentityEndpoint)}
	if g.explicitAddress() == "" && !c.hasOwnIdentity() {
		c.findAgent(ctx, &native)
	}
	c.native, err = api.New(native)
	return c, err
}

// loginAdvice returns a further line for the error of a login, or "".
func (g *generalFlags) loginAdvice(l *login, err error) string {
	switch {
	case l.machine && errors.As(err, new(*net.OpError)):
		return "\n`systemctl status kilonova` and `journalctl -u kilonova` show why the agent of this machine is down."
	case l.machine && gophercloud.ResponseCodeIs(err, http.StatusUnauthorized):
		return "\nThe user and the password are those in " + machineClouds + "."
	case errors.As(err, new(*net.OpError)) && g.servers == nil:
		return "\nIf this server is down, name another one with -address or $KILONOVA_ADDR. Both take several."
	case gophercloud.ResponseCodeIs(err, http.StatusServiceUnavailable) && !g.stale:
		return "\nWithout a leader, `kilonova operator raft list-peers` and lists with -stale still work."
	}
	return ""
}

// redirect replaces the host of the cloud's auth URL by another agent.
func (l *login) redirect(address string) error {
	if address == "" && l.auth.IdentityEndpoint == "" {
		address = defaultAddress
	}
	if address == "" {
		return nil
	}
	to, err := parseAddress(address)
	if err != nil {
		return err
	}
	auth, err := url.Parse(cmp.Or(l.auth.IdentityEndpoint, "/identity/v3"))
	if err != nil {
		return fmt.Errorf("invalid auth URL %q: %w", l.auth.IdentityEndpoint, err)
	}
	auth.Scheme, auth.Host = to.Scheme, to.Host
	l.auth.IdentityEndpoint = auth.String()
	return nil
}

func parseAddress(address string) (*url.URL, error) {
	to, err := url.Parse(address)
	if err != nil || to.Host == "" || to.Scheme != "http" && to.Scheme != "https" {
		return nil, usagef("invalid address %q (want a URL, for example %s)", address, defaultAddress)
	}
	return to, nil
}

// tokenFunc returns the login's token to the native client, and logs in again for a fresh one.
func tokenFunc(provider *gophercloud.ProviderClient) api.TokenFunc {
	return func(ctx context.Context, fresh bool) (string, error) {
		token := provider.Token()
		if fresh {
			if err := provider.Reauthenticate(ctx, token); err != nil {
				return "", friendly(err)
			}
			token = provider.Token()
		}
		return token, nil
	}
}

// native logs in and returns the client of the agent's own API.
func (s *session) native(ctx context.Context) (*api.Client, error) {
	c, err := s.connect(ctx)
	if err != nil {
		return nil, err
	}
	return c.native, nil
}

// anonymous returns a client of the agent's own API without credentials. It ignores the default region, because its
// callers send a secret of the server at the address.
func (s *session) anonymous(ctx context.Context) (*api.Client, error) {
	c := &cloudSettings{origin: fromEnvironment}
	var err error
	if s.general.explicitAddress() == "" { // else a named cloud need not exist yet
		if c, err = s.general.settings(); err != nil {
			return nil, err
		}
	}
	if err := s.general.useServers(c); err != nil {
		return nil, err
	}
	address := cmp.Or(s.general.explicitAddress(), c.get("auth_url"), defaultAddress)
	if _, err := parseAddress(address); err != nil {
		return nil, err
	}
	l, err := c.transport(&s.general)
	if err != nil {
		return nil, err
	}
	client := s.general.httpClient(l.tls)
	if s.general.explicitAddress() == "" && lacksPath(ctx, &client, address, agentPath) {
		return nil, fmt.Errorf("%s is no server of Kilonova (want -address)", originOf(address))
	}
	return api.New(api.Config{Address: address, HTTP: &client, Region: s.general.region})
}

// tlsConfig returns the TLS configuration of the flags and the environment.
func (g *generalFlags) tlsConfig() (*tls.Config, error) {
	l, err := (&cloudSettings{origin: fromEnvironment}).transport(g)
	if err != nil {
		return nil, err
	}
	return l.tls, nil
}

func (g *generalFlags) httpClient(config *tls.Config) http.Client {
	transport := http.DefaultTransport.(*http.Transport).Clone()
	transport.TLSClientConfig = config
	client := http.Client{Transport: transport, CheckRedirect: redirect.Check}
	if g.log != nil {
		client.Transport = debugTransport{client.Transport, g.log}
	}
	if g.servers != nil {
		client.Transport = g.servers.Transport(client.Transport)
	}
	if g.stale {
		client.Transport = staleTransport{client.Transport}
	}
	return client
}

// retryTransport waits and repeats requests that a rate limit has refused.
type retryTransport struct{ next http.RoundTripper }

// RoundTrip implements http.RoundTripper.
func (t retryTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	return api.Retry(r, t.next.RoundTrip)
}

// CloseIdleConnections lets http.Client reach the transport below.
func (t retryTransport) CloseIdleConnections() {
	if next, ok := t.next.(interface{ CloseIdleConnections() }); ok {
		next.CloseIdleConnections()
	}
}

// refusal is an error response with the message of the API. It wraps the error of the SDK, which has
// the status.
type refusal struct {
	text  string
	cause error
}

func (r refusal) Error() string { return r.text }

// Unwrap returns the error of the SDK.
func (r refusal) Unwrap() error { return r.cause }

// friendly reduces an error of the OpenStack SDK to the message of the API.
func friendly(err error) error {
	if errors.As(err, new(refusal)) {
		return err
	}
	var refused gophercloud.ErrUnexpectedResponseCode
	if errors.As(err, &refused) {
		if message := messageIn(refused.Body); message != "" {
			return refusal{fmt.Sprintf("%s (HTTP %d)", message, refused.Actual), refused}
		}
		return refusal{fmt.Sprintf("%s %s answered %d: %.300s", refused.Method, refused.URL, refused.Actual,
			strings.TrimSpace(string(refused.Body))), refused}
	}
	var unreachable *url.Error
	if errors.As(err, &unreachable) && !errors.Is(err, context.Canceled) {
		return fmt.Errorf("cannot reach an agent at %s: %w", unreachable.URL, unreachable.Err)
	}
	var noFile *fs.PathError
	if errors.As(err, &noFile) {
		return noFile
	}
	return err
}

// messageIn returns the message in an error body of any OpenStack API: {"message": ...} at the top
// level or one level below.
func messageIn(body []byte) string {
	var top map[string]json.RawMessage
	if json.Unmarshal(body, &top) != nil {
		return ""
	}
	if top["receipt"] != nil {
		return "this user needs a second factor: log in with OS_TOKEN or an application credential"
	}
	var text string
	if json.Unmarshal(top["faultstring"], &text) == nil && text != "" { // the Load Balancer API
		return text
	}
	if json.Unmarshal(top["message"], &text) == nil && text != "" {
		text, _, _ = strings.Cut(text, "<br />") // the Image API appends HTML
		return text
	}
	for _, inner := range top {
		var below struct {
			Message string `json:"message"`
		}
		if json.Unmarshal(inner, &below) == nil && below.Message != "" {
			return below.Message
		}
	}
	return ""
}
