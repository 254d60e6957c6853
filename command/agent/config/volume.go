package config

import (
	"strings"

	"github.com/hashicorp/go-hclog"

	"github.com/kilonova-cloud/kilonova/server/volume/cinder"
)

const volumePath = "server.volume"

// ServerVolume is the volume block within server. It is the same on every server.
type ServerVolume struct {
	// `builtin`: the Block Storage service of this cluster. `cinder`: instances use the volumes of an
	// existing [Cinder](external-cinder.md), which the next settings describe; `/volume` is not served.
	Mode string `hcl:"mode,optional" default:"builtin" json:"-"`

	Cinder `json:"cinder"`
}

// Cinder holds the settings of the volume block that need mode = "cinder". It is zero in other modes.
// It has the fields of Glance.
type Cinder struct {
	// URL of Cinder's v3 API without a project, for example `https://cinder.example.org:8776/v3`.
	Endpoint string `hcl:"endpoint,optional" unset:"required with cinder"`
	// v3 API of the Identity service whose tokens Cinder accepts. This setting and the next ones
	// default to those of the `identity` block if it names a Keystone. Otherwise they are required.
	AuthURL string `hcl:"auth_url,optional" unset:"that of identity"`
	// User who connects volumes to hosts and releases them. The user needs the roles `admin` and
	// `service`.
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
}

func (r *resolver) serverVolume() {
	v := &r.config.Server.Volume
	switch v.Mode {
	case "builtin":
		r.requireMode(volumePath, "cinder", v.Cinder)
		v.Cinder = Cinder{}
	case "cinder":
		r.externalService(volumePath, v.Mode, "https://cinder.example.org:8776/v3", (*Glance)(&v.Cinder))
		if v.Endpoint != "" && !strings.HasSuffix(strings.TrimRight(v.Endpoint, "/"), "/v3") {
			r.errorf(volumePath+".endpoint", "invalid URL (want one that ends with /v3, without a project)")
		}
	default:
		r.errorf(volumePath+".mode", `invalid mode %q (want "builtin" or "cinder")`, v.Mode)
	}
}

// Client returns a client of the Cinder.
func (c *Cinder) Client(logger hclog.Logger) (*cinder.Client, error) {
	transport, err := trusting(c.CAFile)
	if err != nil {
		return nil, err
	}
	return cinder.New(cinder.Config{Endpoint: c.Endpoint, Account: (*Glance)(c).account(), Transport: transport,
		Logger: logger}), nil
}
