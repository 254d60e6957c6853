package compute

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/regions"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/whatif"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// roomTime limits the simulation of a region, so that its answer arrives within searchTime.
const roomTime = time.Second

// Room says how many instances of a request a region would create and place.
type Room struct {
	Count  int    `codec:"n"`
	Reason string `codec:"reason"` // why Count is 0; any user may see it
}

// isRefusal reports whether a repetition of the request would fail, too.
func isRefusal(err error) bool {
	return err != nil && !structs.Transient(err)
}

// noRoom turns a refusal into the reason of a Room, and returns other errors.
func noRoom(err error) (*Room, error) {
	if !isRefusal(err) {
		return nil, err
	}
	return &Room{Reason: strings.TrimSuffix(err.Error(), ".") + "."}, nil
}

// room plans a creation in this region.
func (s *Service) room(ctx context.Context, caller policy.Caller, spec CreateSpec) (*Room, error) {
	ctx = nomadlike.WithReadScope(ctx)
	rd, err := s.core.Read(ctx)
	if err != nil {
		return nil, err
	}
	group, err := s.PlanGroup(ctx, caller, rd, spec, int(spec.MaxCount))
	if err != nil {
		return noRoom(err)
	}
	if instances.QuotaAllows(rd, group.Model, spec.MaxCount) < spec.MinCount {
		return &Room{Reason: "Quota exceeded."}, nil
	}
	ctx, cancel := context.WithTimeout(ctx, roomTime)
	defer cancel()
	if group.Count > 1 { // as in Explain, one instance is no simulation
		select {
		case s.simulations <- struct{}{}:
			defer func() { <-s.simulations }()
		case <-ctx.Done():
		}
	}
	plan, err := whatif.New(rd, s.Time()).Fit(ctx, group)
	if err != nil {
		return nil, err
	}
	switch o := plan.Outcomes[0]; {
	case o.Placed > 0:
		return &Room{Count: o.Placed}, nil
	case plan.Partial:
		return nil, structs.Errorf(structs.KindBusy, "the plan took too long")
	case o.Refusal != nil:
		return noRoom(o.Refusal)
	default:
		reason := fmt.Sprintf("Of %d hosts", o.Explanation.Hosts)
		for _, f := range o.Explanation.Refused {
			reason += fmt.Sprintf(", %s refused %d", f.Filter, f.Count)
		}
		if len(o.Explanation.Refused) == 0 {
			reason = "No host is available"
		}
		return &Room{Reason: reason + "."}, nil
	}
}

// open returns the user of an order, and its request with the ids of this region. After an error the caller is
// authenticated if the token is valid.
func (p LocalPeer) open(ctx context.Context, o *regions.Order) (caller policy.Caller, req orderRequest, err error) {
	d := json.NewDecoder(bytes.NewReader(o.Request))
	d.UseNumber() // hints keep all digits
	if d.Decode(&req) != nil || len(o.Instances) == 0 || int64(len(o.Instances)) != req.Spec.MaxCount ||
		slices.ContainsFunc(o.Instances, func(id structs.InstanceID) bool { return !IsUUID(string(id)) }) {
		return caller, req, invalid("invalid order (want a request, and an id for each of its instances)")
	}
	if caller, err = p.caller(ctx, req.User); err == nil {
		err = p.Service.useIDs(ctx, caller, &req.Spec)
	}
	req.Spec.regional = regionFields{order: o, reservation: req.ReservationID}
	return caller, req, err
}

// useIDs replaces the names of the flavor and the networks by their ids.
func (s *Service) useIDs(ctx context.Context, caller policy.Caller, spec *CreateSpec) error {
	rd, err := s.core.Read(ctx)
	if err != nil {
		return err
	}
	flavor := instances.FlavorByName(rd, spec.FlavorID)
	if flavor == nil || !SeesFlavor(caller, flavor) {
		return invalid("No flavor is named %s.", spec.FlavorID)
	}
	if spec.FlavorID = string(flavor.ID); len(spec.Networks) == 0 {
		return nil
	}
	all, err := s.Networks.Networks(ctx, caller)
	if err != nil {
		return err
	}
	for i, asked := range spec.Networks {
		named := NetworksNamed(rd, all, caller.ProjectID, asked.NetworkID)
		if len(named) != 1 {
			return invalid("%d networks are named %s (want one).", len(named), asked.NetworkID)
		}
		spec.Networks[i].NetworkID = named[0].ID
	}
	return nil
}

// Room implements Peer.
func (p LocalPeer) Room(ctx context.Context, o *regions.Order) (*Room, error) {
	caller, req, err := p.open(ctx, o)
	if err != nil {
		return noRoom(err)
	}
	return p.Service.room(ctx, caller, req.Spec)
}

// Create implements Peer. A repetition waits for the call that still runs, which may be making ports in a Neutron.
func (p LocalPeer) Create(ctx context.Context, o *regions.Order) (*regions.Receipt, error) {
	receipt, err, _ := p.Service.receiving.Do(o.ID, func() (any, error) { return p.create(ctx, o) })
	return receipt.(*regions.Receipt), err
}

func (p LocalPeer) create(ctx context.Context, o *regions.Order) (*regions.Receipt, error) {
	s := p.Service
	answered := func() (*regions.Receipt, error) {
		rd, err := s.core.Read(ctx)
		if err != nil {
			return nil, err
		}
		return regions.GetReceipt(rd, o.ID), nil
	}
	if !IsUUID(o.ID) {
		return nil, invalid("invalid id of an order %.64q (want a UUID)", o.ID)
	}
	if receipt, err := answered(); receipt != nil || err != nil {
		return receipt, err
	}
	started := time.Now()
	caller, req, err := p.open(ctx, o)
	if err == nil && networks.GetExternalDevice(s.core.Stale(), string(o.Instances[0])) != nil {
		// A second attempt would add to the ports of the first, or lose its own with them.
		err = conflict("The creation of the ports was interrupted. Try again.")
	}
	if err == nil {
		_, err = s.Create(ctx, caller, req.Spec)
	}
	if caller.Authenticated {
		p.Audit(Attempt{caller, req.Address, started, o.Instances[0], err})
	}
	if err == nil {
		if receipt, err := answered(); receipt != nil || err != nil {
			return receipt, err
		}
		err = conflict("An instance with that id exists.")
	}
	if !isRefusal(err) {
		return nil, err
	}
	return regions.OrderRefuse.Propose(ctx, s.core, &regions.OrderRefuseRequest{Receipt: regions.Receipt{ID: o.ID,
		At: s.Time(), Refusal: &structs.Error{Kind: structs.KindOf(err), Message: err.Error()}}})
}

// apply gives the template of an order its reservation. Its instances must fit into one command, which stores the
// receipt.
func (f regionFields) apply(model *template, count int64) error {
	if model.regionFields = f; f.order == nil {
		return nil
	}
	model.ReservationID = f.reservation
	most, err := model.perCommand(count)
	if err == nil && most < count {
		return invalid("max_count must be <= %d for such instances in another region", most)
	}
	return err
}

// Deleted implements Peer.
func (p LocalPeer) Deleted(ctx context.Context, asked *IDList) (*IDList, error) {
	rd, err := p.Service.core.Read(ctx)
	if err != nil {
		return nil, err
	}
	return &IDList{slices.DeleteFunc(slices.Clone(asked.IDs), func(id structs.InstanceID) bool {
		i := instances.GetInstance(rd, id)
		return i != nil && !i.Deleted()
	})}, nil
}
