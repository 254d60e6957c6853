package config

import (
	"net/http"
	"slices"
	"sync"

	"github.com/kilonova-cloud/kilonova/server/compute"
	computeapi "github.com/kilonova-cloud/kilonova/server/compute/api"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/identity"
	identityapi "github.com/kilonova-cloud/kilonova/server/identity/api"
	"github.com/kilonova-cloud/kilonova/server/image"
	imageapi "github.com/kilonova-cloud/kilonova/server/image/api"
	"github.com/kilonova-cloud/kilonova/server/native"
	"github.com/kilonova-cloud/kilonova/server/network"
	networkapi "github.com/kilonova-cloud/kilonova/server/network/api"
	placementapi "github.com/kilonova-cloud/kilonova/server/placement/api"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// PolicyRules returns the rules that server.policy_file may override, with their defaults: those of
// Compute, Identity, Image, Network, Placement and the agent's own API.
var PolicyRules = sync.OnceValue(func() []policy.Entry { return httpapi.PolicyRules(allServices()) })

// allServices returns the services whose rules a policy file may override. Creating them defines
// their rules.
func allServices() []*httpapi.Service {
	return slices.Concat(computeapi.Services(compute.New(nil, compute.Options{}, compute.Services{})),
		native.Services(native.Options{Metrics: http.NotFoundHandler()}), []*httpapi.Service{
			native.BootstrapService(""), native.MembershipService(nil), native.MonitorService(nil)},
		identityapi.Services(nil, nil, identity.Options{}), imageapi.Services(image.New(nil, image.Options{})),
		networkapi.Services(network.New(nil, network.Options{})), placementapi.Services())
}

// LoadPolicy returns the defaults with the overrides of a policy file; "" means the defaults alone.
func LoadPolicy(path string) (*policy.Set, error) {
	if path == "" {
		return policy.New(PolicyRules())
	}
	return policy.Load(path, PolicyRules())
}
