package config

import (
	"cmp"
	"net/http"

	"github.com/kilonova-cloud/kilonova/internal/userinfo"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/server/external/serviceuser"
)

// External holds the settings of the image, network or volume block that describe an external service
// and the login at it. It is zero in the mode builtin.
type External struct {
	// URL of the external service.
	Endpoint string `hcl:"endpoint,optional" unset:"required unless builtin"`
	// v3 API of the Identity service whose tokens it accepts. This setting and the next ones
	// default to those of the `identity` block if it names a Keystone. Otherwise they are required.
	AuthURL string `hcl:"auth_url,optional" unset:"that of identity"`
	// User that the servers log in as. `mode` says which roles it needs.
	Username string `hcl:"username,optional" unset:"that of identity"`
	// Domain of that user.
	UserDomain string `hcl:"user_domain,optional" unset:"that of identity, or Default"`
	// Absolute path of a file with that user's password. Required with `username`.
	PasswordFile string `hcl:"password_file,optional" unset:"that of identity" json:"-"`
	// Project that the user logs in to.
	Project string `hcl:"project,optional" unset:"that of identity"`
	// Domain of that project.
	ProjectDomain string `hcl:"project_domain,optional" unset:"that of identity, or Default"`
	// Absolute path of CA certificates (PEM) to trust in addition to the system's.
	CAFile string `hcl:"ca_file,optional" unset:"that of identity"`

	Password string `json:"password" secret:"true"`
	// The userinfo of the URLs is kept apart, because they appear in logs, errors and the catalog.
	EndpointLogin string `json:"endpoint_login" secret:"true"`
	AuthLogin     string `json:"auth_login" secret:"true"`
}

// externalService completes the settings of a service at path that another one replaces. It takes
// from the identity block what that says of the Keystone. Its password goes with its user only.
func (r *resolver) externalService(path, mode, example string, g *External) {
	k := &r.config.Server.Identity.Keystone
	g.Password = r.secret(path, "password", "", g.PasswordFile)
	if g.PasswordFile == "" && g.Username == "" {
		g.Password = k.Password
	}
	if g.PasswordFile == "" && (g.Username != "" || k.Password == "") {
		r.errorf(path+".password_file", `missing (mode = %q requires the password of its user)`, mode)
	}
	g.Endpoint, g.EndpointLogin = userinfo.Cut(g.Endpoint)
	g.AuthURL, g.AuthLogin = userinfo.Cut(g.AuthURL)
	if g.AuthURL == "" {
		g.AuthURL, g.AuthLogin = k.AuthURL, k.AuthLogin
	}
	g.Username = cmp.Or(g.Username, k.Username)
	g.UserDomain = cmp.Or(g.UserDomain, k.UserDomain, "Default")
	g.Project, g.ProjectDomain = cmp.Or(g.Project, k.Project), cmp.Or(g.ProjectDomain, k.ProjectDomain, "Default")
	g.CAFile = cmp.Or(g.CAFile, k.CAFile)
	r.url(path+".endpoint", g.Endpoint, example)
	r.url(path+".auth_url", g.AuthURL, "https://keystone.example.org/v3")
	for name, value := range map[string]string{"username": g.Username, "project": g.Project} {
		if value == "" {
			r.errorf(JoinPath(path, name), `missing (mode = %q requires it)`, mode)
		}
	}
	if r.config.Dev {
		r.errorf(path+".mode", `invalid mode %q with -dev, which fills its own cloud`, mode)
	}
	r.caFile(path+".ca_file", g.CAFile, r.config.Server.Enabled)
}

// account returns the service user of an external service.
func (g *External) account() serviceuser.Account {
	return serviceuser.Account{AuthURL: g.AuthURL, Username: g.Username, Password: g.Password,
		UserDomain: g.UserDomain, Project: g.Project, ProjectDomain: g.ProjectDomain}
}

// transport returns the transport to the service, its further endpoints and its Identity service.
func (g *External) transport(current func() state.Reader, fallbacks ...string) (http.RoundTripper, error) {
	t, err := trusting(g.CAFile)
	t = userinfo.Transport(t, g.AuthURL, g.AuthLogin)
	for _, endpoint := range append([]string{g.Endpoint}, fallbacks...) {
		t = userinfo.Transport(t, endpoint, g.EndpointLogin)
	}
	return serviceuser.UntilTakeOver(t, current), err
}
