package whatif

import (
	"context"
	"fmt"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
)

// MaxAddedHosts is the largest number of hosts that a remedy adds, and that AddHosts should get.
const MaxAddedHosts = 1000

// SetDisabled disables or enables hosts. Their instances stay.
func (s *Simulation) SetDisabled(ctx context.Context, disabled bool, hosts ...*instances.Host) error {
	for _, h := range hosts {
		_, err := commands.HostAdmin.Propose(ctx, s,
			&instances.HostAdminRequest{HostID: h.ID, Disabled: &disabled, Now: s.now})
		if err != nil {
			return err
		}
	}
	return nil
}

// Fail makes hosts go down at the same moment, with the operator's statement that they are off.
func (s *Simulation) Fail(ctx context.Context, hosts ...*instances.Host) error {
	down := &instances.HostStatusRequest{Now: s.now}
	for _, h := range hosts {
		_, err := commands.HostAdmin.Propose(ctx, s,
			&instances.HostAdminRequest{HostID: h.ID, ForcedDown: new(true), Now: s.now})
		if err != nil {
			return err
		}
		down.Changes = append(down.Changes,
			instances.HostStatusChange{HostID: h.ID, Epoch: h.Epoch, Status: instances.HostDown})
	}
	_, err := commands.HostStatus.Propose(ctx, s, down)
	return err
}

// AddHosts adds n empty, healthy hosts with the inventories, zone, aggregates, networks and volume stores
// of another one, but without its nested resource providers. Their names are NAME+1, NAME+2 and so on.
func (s *Simulation) AddHosts(like *instances.Host, n int) {
	s.write(func(tx *state.Txn) {
		var added []structs.HostID
		for number := 1; len(added) < n; number++ {
			if name := fmt.Sprintf("%s+%d", like.Name, number); instances.HostByName(tx, name) == nil {
				added = append(added, s.addHost(tx, like, name))
			}
		}
		for _, old := range slices.Collect(instances.AggregatesOfHost(tx, like.ID)) {
			a := old.Copy()
			a.Hosts = append(a.Hosts, added...)
			instances.PutAggregate(tx, a)
		}
	})
}

func (s *Simulation) addHost(tx *state.Txn, like *instances.Host, name string) structs.HostID {
	h := like.Copy()
	h.ID, h.Name, h.Num = structs.HostID(s.newID()), name, tx.NextNum("hosts")
	h.Status, h.Disabled, h.ForcedDown, h.Fence = instances.HostUp, false, false, nil
	h.DriverHealthy, h.DriverDisabled, h.FailedChecks = true, false, nil
	instances.PutHost(tx, h)
	if old := networks.GetAgent(tx, like.ID); old != nil {
		a := *old
		a.HostID, a.Host, a.AdminDown = h.ID, name, false
		networks.PutAgent(tx, &a)
	}
	var stores []volumes.StoreFacts
	for store := range volumes.HostStores(tx, like.ID) {
		facts := store.StoreFacts
		if facts.Problem = ""; facts.Shared == "" {
			facts.FreeGiB = facts.TotalGiB
		}
		stores = append(stores, facts)
	}
	volumes.RegisterStores(tx, h.ForVolumes(), stores, s.now)
	return h.ID
}
