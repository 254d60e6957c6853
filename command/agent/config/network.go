package config

import (
	"github.com/hashicorp/go-hclog"

	"github.com/kilonova-cloud/kilonova/server/network/neutron"
	"github.com/kilonova-cloud/kilonova/server/serviceuser"
)

const networkPath = "server.network"

// ServerNetwork is the network block within server. It is the same on every server.
type ServerNetwork struct {
	// `builtin`: the Network service of this cluster. `neutron`: instances use the networks of an
	// existing [Neutron](external-neutron.md), which the next settings describe; `/network` is not
	// served.
	Mode string `hcl:"mode,optional" default:"builtin" json:"-"`

	// MTU of the network between the hosts, which limits that of the instances' networks: tunnels take
	// 50 bytes of it, 70 over IPv6.
	MTU int `hcl:"mtu,optional" default:"1500" min:"1280"`

	Neutron `json:"neutron"`

	// Absolute path of a file with the `metadata_proxy_shared_secret` of Neutron's metadata agents.
	// With it, the HTTP port [answers their requests](external-neutron.md#metadata).
	MetadataSecretFile string `hcl:"metadata_secret_file,optional" json:"-"`

	MetadataSecret string `json:"metadata_secret" secret:"true"`
}

// Neutron holds the settings of the network block that need mode = "neutron". It is zero in other
// modes. It has the fields of Glance.
type Neutron struct {
	// URL of Neutron, as its catalog has it, for example `https://neutron.example.org:9696`.
	Endpoint string `hcl:"endpoint,optional" unset:"required with neutron"`
	// v3 API of the Identity service whose tokens Neutron accepts. This setting and the next ones
	// default to those of the `identity` block if it names a Keystone. Otherwise they are required.
	AuthURL string `hcl:"auth_url,optional" unset:"that of identity"`
	// User who binds ports to hosts and releases them. The user needs the roles `admin` and
	// `service`, or rules in Neutron that permit it.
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

func (r *resolver) serverNetwork() {
	n := &r.config.Server.Network
	switch n.Mode {
	case "builtin":
		r.requireMode(networkPath, "neutron", n.Neutron)
		n.Neutron = Neutron{}
		if n.MetadataSecretFile != "" {
			r.errorf(networkPath+".metadata_secret_file", `has no effect without %s.mode = "neutron"`, networkPath)
		}
	case "neutron":
		r.externalService(networkPath, n.Mode, "https://neutron.example.org:9696", (*Glance)(&n.Neutron))
		n.MetadataSecret = r.secret(networkPath, "metadata_secret", "", n.MetadataSecretFile)
	default:
		r.errorf(networkPath+".mode", `invalid mode %q (want "builtin" or "neutron")`, n.Mode)
	}
}

// Client returns a client of the Neutron.
func (n *Neutron) Client(logger hclog.Logger) (*neutron.Client, error) {
	transport, err := trusting(n.CAFile)
	if err != nil {
		return nil, err
	}
	return neutron.New(neutron.Config{Endpoint: n.Endpoint, Account: (*Glance)(n).account(), Transport: transport,
		Logger: logger}), nil
}

// account returns the service user of an external service.
func (g *Glance) account() serviceuser.Account {
	return serviceuser.Account{AuthURL: g.AuthURL, Username: g.Username, Password: g.Password,
		UserDomain: g.UserDomain, Project: g.Project, ProjectDomain: g.ProjectDomain}
}
