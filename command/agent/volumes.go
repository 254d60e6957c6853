package agent

import (
	"github.com/kilonova-cloud/kilonova/client"
	"github.com/kilonova-cloud/kilonova/client/volume"
	"github.com/kilonova-cloud/kilonova/client/volume/fake"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// addStores gives a host its volume stores.
func (a *agent) addStores(h *client.Host, id structs.HostID, driverName string) error {
	c := a.config.Client.Volumes
	if !c.Enabled || driverName != "fake" {
		return nil
	}
	return h.AddStore("fake", c.Copies, func(cluster volume.Cluster) (volume.Store, error) {
		return fake.New(id, cluster), nil
	})
}
