package region

import (
	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
)

// FollowPointer returns the method of a Link that panics if it sends a request.
func FollowPointer(core nomadlike.Core, c compute.LocalPeer) httpapi.Forwarder {
	return (&Link{core: core, Compute: c}).followPointer
}
