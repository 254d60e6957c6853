package neutron

import (
	"context"
	"errors"
	"reflect"
	"slices"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/duty"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/operation"
)

// ReserveTimeout limits a request that creates ports. The leader releases reservations that are
// older than twice this time, because their server has crashed.
const ReserveTimeout = 5 * time.Minute

const (
	// healPeriod is the time between two rounds of Heal. Each one reads the ports of healBatch
	// instances again, so that changes are found whose events were lost.
	healPeriod = time.Minute
	healBatch  = 200
	// releaseBatch is the largest number of devices whose ports one round deletes.
	releaseBatch = 100
)

// Keeper makes Neutron and the state agree. Only the leader has one.
type Keeper struct {
	client *Client
	healed structs.Time // time of the last round of Heal
	after  string       // device at which that round ended
}

// NewKeeper returns a Keeper.
func (c *Client) NewKeeper() *Keeper { return &Keeper{client: c, healed: c.now()} }

// roundPeriod is how often the leader checks for ports to delete.
const roundPeriod = 2 * time.Second

// Run calls Round until ctx ends, and less often while that fails.
func (k *Keeper) Run(ctx context.Context, l duty.Lead) {
	loop := duty.Loop{Every: roundPeriod, Retry: 2 * roundPeriod, MaxRetry: time.Minute}
	loop.Run(ctx, func(*duty.Round) error { return k.Round(ctx, l) })
}

// Round deletes ports that are no longer needed, and reads the ports of some instances again if it
// is time for that. An error is no reason to stop: the next round tries again.
func (k *Keeper) Round(ctx context.Context, p duty.Lead) error {
	err := k.release(ctx, p)
	if now := k.client.now(); now.Sub(k.healed).Abs() >= healPeriod {
		k.healed = now
		err = errors.Join(err, k.heal(ctx, p))
	}
	return err
}

// release deletes the ports of released devices, and then the devices.
func (k *Keeper) release(ctx context.Context, p duty.Lead) error {
	var late, gone []string
	var errs []error
	n := 0
	_, trusted := p.WallClock().TrustedFor(2 * ReserveTimeout)
	for d := range networks.UnsettledExternalDevices(p.Stale()) {
		if d.State == networks.ExternalReserved {
			if trusted && k.client.now().Sub(d.CreatedAt) > 2*ReserveTimeout {
				late = append(late, d.ID)
			}
			continue
		}
		rd, id := p.Stale(), structs.InstanceID(d.ID)
		if instances.MayRunUnseen(rd, id, instances.GetInstance(rd, id)) {
			continue // Neutron would give the addresses to other guests
		}
		if n++; n > releaseBatch {
			break
		}
		if err := k.client.releaseDevice(ctx, p.Stale(), d); err != nil {
			errs = append(errs, err)
			if structs.IsKind(err, structs.KindUnavailable) {
				break
			}
			continue
		}
		gone = append(gone, d.ID)
	}
	if len(gone) > 0 {
		_, err := networks.ExternalForget.Propose(ctx, p, &networks.ExternalForgetRequest{IDs: gone})
		errs = append(errs, err)
	}
	if len(late) > 0 {
		_, err := networks.ExternalRelease.Propose(ctx, p, &networks.ExternalReleaseRequest{IDs: late})
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// releaseDevice deletes the ports that were created for a device, also those that the state does
// not know because their server crashed, and disconnects the ports that users had made. Neutron may
// still name the instance for a port that is being detached: that is left to its own device.
func (c *Client) releaseDevice(ctx context.Context, r state.Reader, d *networks.ExternalDevice) error {
	a, err := c.Own(ctx)
	if err != nil {
		return err
	}
	ports, err := ListBy[Port](ctx, a, "device_id", []string{d.ID})
	if err != nil {
		return err
	}
	ports = slices.DeleteFunc(ports, func(p Port) bool {
		return networks.OtherDeviceHas(r, structs.PortID(p.ID), d.ID)
	})
	known, err := c.portsOf(ctx, a, d)
	if err != nil {
		return err
	}
	for _, p := range known {
		if !slices.ContainsFunc(ports, func(o Port) bool { return o.ID == p.ID }) {
			ports = append(ports, p)
		}
	}
	for i := range ports {
		p := &ports[i]
		given := slices.ContainsFunc(d.Ports, func(o networks.ExternalPort) bool {
			return string(o.ID) == p.ID && !o.OfInstance
		})
		switch {
		case !given:
			err = Delete[Port](ctx, a, p.ID)
		case p.DeviceID != "": // nothing is left to do for a port that was never connected
			err = c.disconnect(ctx, a, p)
		}
		if err != nil && !structs.IsKind(err, structs.KindNotFound) {
			return structs.Errorf(structs.KindOf(err), "cannot release port %s: %w", p.ID, err)
		}
	}
	return nil
}

// heal reads the ports of the next instances again.
func (k *Keeper) heal(ctx context.Context, p duty.Lead) error {
	var batch []*networks.ExternalDevice
	for d := range networks.ExternalDevicesFrom(p.Stale(), k.after) {
		if d.State == networks.ExternalConnected && d.ID > k.after {
			batch = append(batch, d)
		}
		if len(batch) == healBatch {
			break
		}
	}
	k.after = ""
	if len(batch) == healBatch {
		k.after = batch[len(batch)-1].ID
	}
	return k.client.refresh(ctx, p, batch)
}

// Refresh reads the ports of instances again.
func (c *Client) Refresh(ctx context.Context, core nomadlike.Core, ids ...structs.InstanceID) error {
	rd, err := core.Read(ctx)
	if err != nil {
		return err
	}
	var devices []*networks.ExternalDevice
	for _, id := range ids {
		if d := networks.GetExternalDevice(rd, string(id)); d != nil && d.State == networks.ExternalConnected {
			devices = append(devices, d)
		}
	}
	return c.refresh(ctx, core, devices)
}

func (c *Client) refresh(ctx context.Context, p duty.Lead, devices []*networks.ExternalDevice) error {
	if len(devices) == 0 {
		return nil
	}
	a, err := c.Own(ctx)
	if err != nil {
		return err
	}
	var ids []structs.PortID
	for _, d := range devices {
		for i := range d.Ports {
			ids = append(ids, d.Ports[i].ID)
		}
	}
	ports, err := ListBy[Port](ctx, a, "id", ids)
	if err != nil {
		return err
	}
	described, err := c.Describe(ctx, ports)
	if err != nil {
		return err
	}
	byID := map[structs.PortID]*networks.ExternalPort{}
	for i := range described {
		byID[described[i].ID] = &described[i]
	}
	var errs []error
	for _, d := range devices {
		errs = append(errs, c.settle(ctx, p, d, byID))
	}
	for i := range ports { // no host binds the ports again after a live migration has failed
		ins := instances.GetInstance(p.Stale(), structs.InstanceID(ports[i].DeviceID))
		if ins != nil && ins.OperationID == "" && ins.Host == ports[i].Host {
			errs = append(errs, ports[i].endMigration(ctx, a))
		}
	}
	return errors.Join(errs...)
}

// settle writes the new descriptions of a device's ports. If a port was deleted in Neutron, it
// begins to detach the interface, as Nova does.
func (c *Client) settle(ctx context.Context, p duty.Lead, d *networks.ExternalDevice,
	found map[structs.PortID]*networks.ExternalPort) error {
	var ports []networks.ExternalPort
	for _, old := range d.Ports {
		if e := found[old.ID]; e != nil {
			ports = append(ports, *e)
			continue
		}
		detaches, err := c.detachDeleted(ctx, p, d, old.ID)
		if err != nil {
			return err
		}
		if detaches { // the operation removes the port
			ports = append(ports, old)
		}
	}
	return update(ctx, p, d, keep(d, ports))
}

// detachDeleted begins to detach an interface whose port was deleted. It returns false if no guest
// can have the interface.
func (c *Client) detachDeleted(ctx context.Context, p duty.Lead, d *networks.ExternalDevice,
	port structs.PortID) (bool, error) {
	ins := instances.GetInstance(p.Stale(), structs.InstanceID(d.ID))
	if ins == nil || ins.HostID == "" {
		return false, nil
	}
	if ins.OperationID != "" || operation.Of(instances.OpDetachInterface).Check(ins) != nil {
		return true, nil // the next round tries again
	}
	op := instances.Operation{ID: structs.OperationID(nomadlike.NewUUID()), InstanceID: ins.ID,
		ProjectID: ins.ProjectID, UserID: ins.UserID, Kind: instances.OpDetachInterface}
	op.Args.PortID = port
	_, err := commands.OperationCreate.Propose(ctx, p, &instances.OperationCreateRequest{Operation: op, Admin: true,
		Now: c.now()})
	if structs.IsKind(err, structs.KindConflict) {
		err = nil
	}
	return true, err
}

// update writes the ports of a device if they have changed.
func update(ctx context.Context, p fsm.Proposer, d *networks.ExternalDevice, ports []networks.ExternalPort) error {
	if reflect.DeepEqual(d.Ports, ports) {
		return nil
	}
	_, err := networks.ExternalUpdate.Propose(ctx, p, &networks.ExternalUpdateRequest{
		Devices: []networks.ExternalChange{{ID: d.ID, IfIndex: d.ModifyIndex, Ports: ports}}})
	return err
}

// Changed has the ports of an instance read again soon, by Run. It does not block: if too many
// instances wait, the leader's next rounds find the change.
func (c *Client) Changed(id structs.InstanceID) {
	select {
	case c.changed <- id:
	default:
	}
}

// Run reads the ports of the instances that Changed names, until ctx ends. Every server runs it. It
// first gives up the ports that this server was creating when it crashed.
func (c *Client) Run(ctx context.Context, core nomadlike.Core, id structs.ServerID) {
	c.releaseOwn(ctx, core, id)
	for {
		var batch []structs.InstanceID
		select {
		case next := <-c.changed:
			batch = append(batch, next)
		case <-ctx.Done():
			return
		}
		for len(c.changed) > 0 && len(batch) < healBatch {
			batch = append(batch, <-c.changed)
		}
		slices.Sort(batch)
		if err := c.Refresh(ctx, core, slices.Compact(batch)...); err != nil && ctx.Err() == nil {
			c.log.Warn("cannot read changed ports, the leader tries again", "instances", len(batch), "error", err)
		}
	}
}

// releaseOwn releases the reservations of this server's earlier process. Those of the present one
// are younger than the client.
func (c *Client) releaseOwn(ctx context.Context, core nomadlike.Core, id structs.ServerID) {
	for ctx.Err() == nil {
		rd, err := core.Read(ctx)
		if err == nil {
			var ids []string
			for d := range networks.UnsettledExternalDevices(rd) {
				if d.State == networks.ExternalReserved && d.ServerID == id && d.CreatedAt < c.started {
					ids = append(ids, d.ID)
				}
			}
			if len(ids) == 0 {
				return
			}
			if _, err = networks.ExternalRelease.Propose(ctx, core, &networks.ExternalReleaseRequest{
				IDs: ids}); err == nil {
				return
			}
		}
		select {
		case <-time.After(time.Second):
		case <-ctx.Done():
		}
	}
}
