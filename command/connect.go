package command

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net"
	"net/http"

	"github.com/gophercloud/gophercloud/v2"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/api/cloud"
	"github.com/kilonova-cloud/kilonova/command/setup"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/version"
)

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
}

func (g *generalFlags) register(set *flag.FlagSet) {
	set.StringVar(&g.address, "address", "", "`URL` of any server's HTTP API, for example "+cloud.DefaultAddress+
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

// machineClouds is the clouds.yaml of `kilonova init`. Tests change it.
var machineClouds = setup.Dir + "/clouds.yaml"

func (g *generalFlags) options() cloud.Options {
	o := cloud.Options{Cloud: g.cloud, Address: g.address, Region: g.region, CAFile: g.caCert, Insecure: g.insecure,
		Stale: g.stale, MachineFile: machineClouds}
	if g.log != nil {
		o.WrapTransport = func(next http.RoundTripper) http.RoundTripper { return debugTransport{next, g.log} }
	}
	return o
}

var errNoCredentials = errors.New("no credentials: name a cloud of a clouds.yaml with -cloud or " +
	"$OS_CLOUD, or set $OS_AUTH_URL, $OS_USERNAME, " +
	"$OS_PASSWORD and $OS_PROJECT_NAME; `kilonova init` and `kilonova agent -dev` write a clouds.yaml, " +
	"`kilonova identity bootstrap` creates the first user of a new cluster")

// login returns the credentials of the flags and the environment. It asks for a missing password.
func (s *session) login(ctx context.Context) (*cloud.Login, error) {
	o := s.general.options()
	o.AskPassword = s.askPassword
	l, err := cloud.FindLogin(ctx, o)
	if errors.Is(err, cloud.ErrNoCredentials) {
		return nil, errNoCredentials
	}
	return l, err
}

// connection is a logged-in session with a cluster, for one command.
type connection struct {
	ctx      context.Context // of the command, for the search of endpoints
	clients  *cloud.Connection
	provider *gophercloud.ProviderClient
	native   *api.Client
	home     *connection // as it was before enter
	password string      // of the login, if it has used one
	// allProjects includes the items of other projects; for administrators.
	allProjects bool
}

func newConnection(ctx context.Context, clients *cloud.Connection) *connection {
	clients.Provider.UserAgent.Prepend("kilonova/" + version.Number())
	return &connection{ctx: ctx, clients: clients, provider: clients.Provider, native: clients.API}
}

// connect logs in and returns the connection.
func (s *session) connect(ctx context.Context) (*connection, error) {
	l, err := s.login(ctx)
	if err != nil {
		return nil, err
	}
	return s.general.connect(ctx, l)
}

func (g *generalFlags) connect(ctx context.Context, l *cloud.Login) (*connection, error) {
	clients, err := l.Connect(ctx)
	if failed, ok := errors.AsType[*cloud.LoginError](err); ok {
		return nil, fmt.Errorf("%w%s", err, g.loginAdvice(l, failed))
	}
	if err != nil {
		return nil, addressUsage(err)
	}
	c := newConnection(ctx, clients)
	c.password = l.Auth.Password
	if err := requireRelease(ctx, c.native); err != nil {
		return nil, err
	}
	return c, nil
}

// loginAdvice returns a further line for the error of a login, or "".
func (g *generalFlags) loginAdvice(l *cloud.Login, err *cloud.LoginError) string {
	switch {
	case l.OfMachine && errors.As(err, new(*net.OpError)):
		return "\n`systemctl status kilonova` and `journalctl -t kilonova` show why the agent of this machine is down."
	case l.OfMachine && cloud.IsStatus(err, http.StatusUnauthorized):
		return "\nThe user and the password are those in " + machineClouds + "."
	case errors.As(err, new(*net.OpError)) && !err.Several:
		return "\nIf this server is down, name another one with -address or $KILONOVA_ADDR. Both take several."
	case cloud.IsStatus(err, http.StatusServiceUnavailable) && !g.stale:
		return "\nWithout a leader, `kilonova operator raft list-peers` and lists with -stale still work."
	}
	return ""
}

// addressUsage makes an invalid address an error in the arguments.
func addressUsage(err error) error {
	if errors.As(err, new(*cloud.AddressError)) {
		return usagef("%v", err)
	}
	return err
}

// native logs in and returns the client of the agent's own API.
func (s *session) native(ctx context.Context) (*api.Client, error) {
	c, err := s.connect(ctx)
	if err != nil {
		return nil, err
	}
	return c.native, nil
}

// requireRelease refuses a server from before the previous release. Only administrators may read a server's version,
// so it asks for a route that is new in that release. A server that has the route answers HEAD with 405, and does no
// work for it. Any other failure is left to the command.
func requireRelease(ctx context.Context, client *api.Client) error {
	lacks := func(path string) bool {
		return api.IsStatus(client.In("").Call(ctx, http.MethodHead, path, nil, nil), http.StatusNotFound)
	}
	if !lacks("/v1/openapi.json") || lacks("/v1/agent/health") { // without both, it is no server at all
		return nil
	}
	return fsm.TooOld("server", client.Address())
}

// isUnknownRoute reports whether a server has no route below /v1 for a request, as during a rolling upgrade. The
// answer for a missing object has another message, which names the object.
func isUnknownRoute(err error) bool {
	answer, ok := errors.AsType[*api.Error](err)
	return ok && answer.Status == http.StatusNotFound && answer.Message == "The resource could not be found."
}

// anonymous returns a client of the agent's own API without credentials.
func (s *session) anonymous(ctx context.Context) (*api.Client, error) {
	client, err := cloud.Anonymous(ctx, s.general.options())
	return client, addressUsage(err)
}
