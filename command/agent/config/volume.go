package config

import (
	"strings"

	"github.com/hashicorp/go-hclog"

	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/server/external/cinder"
)

const volumePath = "server.volume"

// ServerVolume is the volume block within server. It is the same on every server.
type ServerVolume struct {
	// `builtin`: the Block Storage service of this cluster. `cinder`: instances use the volumes of an
	// existing [Cinder](external-cinder.md), which the next settings describe; `/volume` is not served.
	// `endpoint` is Cinder's v3 API without a project, for example `https://cinder.example.org:8776/v3`.
	// The user connects volumes to hosts and releases them, and needs the roles `admin` and `service`.
	Mode string `hcl:"mode,optional" default:"builtin" json:"-"`

	External `json:"cinder"`
}

func (r *resolver) serverVolume() {
	v := &r.config.Server.Volume
	switch v.Mode {
	case "builtin":
		r.requireMode(volumePath, "cinder", v.External)
		v.External = External{}
	case "cinder":
		r.externalService(volumePath, v.Mode, "https://cinder.example.org:8776/v3", &v.External)
		if v.Endpoint != "" && !strings.HasSuffix(strings.TrimRight(v.Endpoint, "/"), "/v3") {
			r.errorf(volumePath+".endpoint", "invalid URL (want one that ends with /v3, without a project)")
		}
	default:
		r.errorf(volumePath+".mode", `invalid mode %q (want "builtin" or "cinder")`, v.Mode)
	}
}

// Client returns a client of the Cinder. current returns the state, which decides whether it may write.
func (v *ServerVolume) Client(current func() state.Reader, logger hclog.Logger) (*cinder.Client, error) {
	transport, err := v.transport(current)
	if err != nil {
		return nil, err
	}
	return cinder.New(cinder.Config{Endpoint: v.Endpoint, Account: v.account(), Transport: transport,
		Logger: logger}), nil
}
