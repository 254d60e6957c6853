package config

import (
	"net/http"
	"sync"

	"github.com/kilonova-cloud/kilonova/command/agent/apis"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/image"
	"github.com/kilonova-cloud/kilonova/server/native"
	"github.com/kilonova-cloud/kilonova/server/network"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// PolicyRules returns the rules that server.policy_file may override, with their defaults: those of
// Compute, Identity, Image, Network, Block Storage, Placement and the agent's own API.
var PolicyRules = sync.OnceValue(func() []policy.Entry { return httpapi.PolicyRules(allServices()) })

// allServices returns the services whose rules a policy file may override. Creating them defines
// their rules.
func allServices() []*httpapi.Service {
	return apis.Services(apis.Parts{Compute: compute.New(nil, compute.Options{Legacy: true}, compute.Services{}),
		Identity: &apis.Identity{}, Image: image.New(nil, image.Options{}),
		Network: network.New(nil, network.Options{}), Native: native.Options{Metrics: http.NotFoundHandler()}})
}

// LoadPolicy returns the defaults with the overrides of a policy file; "" means the defaults alone.
func LoadPolicy(path string, lenient bool) (*policy.Set, error) {
	if path == "" {
		return policy.New(PolicyRules())
	}
	return policy.Load(path, PolicyRules(), policy.Strictness(!lenient))
}
