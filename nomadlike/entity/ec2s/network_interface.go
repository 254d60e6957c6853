package ec2s

import (
	"cmp"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// InterfaceRequest changes a port in ways that the Network service has no request for, or in the batch that has
// made it. It changes what it has values for.
type InterfaceRequest struct {
	ID          structs.PortID `codec:"id"`
	Description string         `codec:"desc,omitempty"`
	// OfInstance and Order need an instance that has the port.
	OfInstance *bool        `codec:"own,omitempty"`
	Order      *int         `codec:"ord,omitempty"`
	Now        structs.Time `codec:"now"`
}

// InterfaceChange changes a port.
var InterfaceChange = fsm.RegisterOnce(521, "ec2-interface",
	func(tx *state.Txn, r *InterfaceRequest) (fsm.None, error) {
		old := networks.GetPort(tx, r.ID)
		switch {
		case old == nil || old.Deleted:
			return fsm.None{}, notFound("InvalidNetworkInterfaceID.NotFound", "eni", string(r.ID))
		case (r.OfInstance != nil || r.Order != nil) && InstanceOf(tx, old) == nil:
			return fsm.None{}, structs.Errorf(structs.KindConflict, "The network interface is not attached.")
		}
		if r.OfInstance != nil && *r.OfInstance {
			if err := jobs.MayGoWithInstance(tx, structs.InstanceID(old.DeviceID), string(old.ID)); err != nil {
				return fsm.None{}, err
			}
		}
		p := old.Copy()
		p.Description = cmp.Or(r.Description, p.Description)
		p.OfInstance, p.Order = *cmp.Or(r.OfInstance, &p.OfInstance), *cmp.Or(r.Order, &p.Order)
		_, err := networks.UpdatePort(tx, &networks.PortUpdateRequest{Port: *p, Now: r.Now})
		return fsm.None{}, err
	})
