package config

import (
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/hashicorp/go-hclog"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/server/external/neutron"
)

const networkPath = "server.network"

// ServerNetwork is the network block within server. It is the same on every server.
type ServerNetwork struct {
	// `builtin`: the Network service of this cluster. `neutron`: instances use the networks of an
	// existing [Neutron](external-neutron.md), which the next settings describe; `/network` is not
	// served. `endpoint` is as in Neutron's catalog, for example `https://neutron.example.org:9696`.
	// The user binds ports to hosts and releases them, and needs the roles `admin` and `service` or
	// rules that permit it.
	Mode string `hcl:"mode,optional" default:"builtin" json:"-"`

	// MTU of the network between the hosts, which limits that of the instances' networks: tunnels take
	// 50 bytes of it, 70 over IPv6.
	MTU int `hcl:"mtu,optional" default:"1500" min:"1280"`

	// VLAN tags for the networks that are created without `provider:segmentation_id`, by physical
	// network. For example `{ fast = "100:199,300:349" }`. With `-dev` the default is `{ public = "100:199" }`.
	VLANRanges map[string]string `hcl:"vlan_ranges,optional" json:"-"`

	VLANs []networks.VLANRange `json:"-"`

	External `json:"neutron"`

	// Absolute path of a file with the `metadata_proxy_shared_secret` of Neutron's metadata agents.
	// With it, the HTTP port [answers their requests](external-neutron.md#metadata).
	MetadataSecretFile string `hcl:"metadata_secret_file,optional" json:"-"`

	MetadataSecret string `json:"metadata_secret" secret:"true"`
}

func (r *resolver) serverNetwork() {
	n := &r.config.Server.Network
	switch n.Mode {
	case "builtin":
		r.vlanRanges(n)
		r.requireMode(networkPath, "neutron", n.External)
		n.External = External{}
		if n.MetadataSecretFile != "" {
			r.errorf(networkPath+".metadata_secret_file", `has no effect without %s.mode = "neutron"`, networkPath)
		}
	case "neutron":
		r.externalService(networkPath, n.Mode, "https://neutron.example.org:9696", &n.External)
		n.MetadataSecret = r.secret(networkPath, "metadata_secret", "", n.MetadataSecretFile)
		if len(n.VLANRanges) > 0 {
			r.errorf(networkPath+".vlan_ranges", `has no effect without %s.mode = "builtin"`, networkPath)
		}
	default:
		r.errorf(networkPath+".mode", `invalid mode %q (want "builtin" or "neutron")`, n.Mode)
	}
}

func (r *resolver) vlanRanges(n *ServerNetwork) {
	if r.config.Dev && !r.isSet(networkPath+".vlan_ranges") {
		n.VLANRanges = map[string]string{"public": "100:199"}
	}
	for _, physical := range slices.Sorted(maps.Keys(n.VLANRanges)) {
		for text := range strings.SplitSeq(n.VLANRanges[physical], ",") {
			from, to, _ := strings.Cut(strings.TrimSpace(text), ":")
			first, _ := strconv.Atoi(from) // 0 after an error
			last, _ := strconv.Atoi(to)
			if physical == "" || first < 1 || last < first || last > networks.MaxVLAN {
				r.errorf(networkPath+".vlan_ranges", `invalid range %q of physical network %q (want tags from 1 to `+
					`4094, for example "100:199")`, text, physical)
			}
			n.VLANs = append(n.VLANs, networks.VLANRange{PhysicalNetwork: physical, First: first, Last: last})
		}
	}
}

// Client returns a client of the Neutron. current returns the state, which decides whether it may write.
func (n *ServerNetwork) Client(current func() state.Reader, logger hclog.Logger) (*neutron.Client, error) {
	transport, err := n.transport(current)
	if err != nil {
		return nil, err
	}
	return neutron.New(neutron.Config{Endpoint: n.Endpoint, Account: n.account(), Transport: transport,
		Logger: logger}), nil
}
