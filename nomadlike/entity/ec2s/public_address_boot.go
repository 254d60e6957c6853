package ec2s

import (
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// GiveAtBoot gives a new instance a lasting public address, at the first of its ports whose network has
// AutoFloatingIP. After an error the command must fail.
func GiveAtBoot(tx *state.Txn, ports []*networks.Port, now structs.Time) error {
	for _, p := range ports {
		if !networks.GetNetwork(tx, p.NetworkID).AutoFloatingIP {
			continue
		}
		a := &PublicAddress{PortID: p.ID, InstanceID: structs.InstanceID(p.DeviceID), Lasting: true}
		if a.externalNetwork(tx, p) == "" {
			return networks.Errorf(networks.ReasonBadRequest, "Network %s gives each instance a floating IP, but the "+
				"port has no IPv4 subnet whose router has an external network for the project.", p.NetworkID)
		}
		if old := addressTable.Get(tx, string(p.ID)); old != nil { // of an instance that had the port before
			old.release(tx)
		}
		addressTable.Put(tx, a)
		return a.give(tx, now)
	}
	return nil
}
