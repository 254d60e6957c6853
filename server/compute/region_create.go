package compute

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/regions"
	"github.com/kilonova-cloud/kilonova/nomadlike/federation"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// searchTime is how long a request waits for the regions to say whether they have room.
const searchTime = 2 * time.Second

// orderRequest is regions.Order.Request in JSON. Regions of different versions exchange it, so the names of its
// fields, and of those of CreateSpec, must stay.
type orderRequest struct {
	User    credentials `json:"user"`
	Address string      `json:"address"` // of the client, for the audit log
	// Spec has names instead of the ids of the flavor, networks and security groups, and the public key.
	Spec          CreateSpec `json:"spec"`
	ReservationID string     `json:"reservation_id"`
}

// regionFields are the parts of a creation that only the search for a region sets.
type regionFields struct {
	order       *regions.Order // of another region
	reservation string         // of that order
	noRoom      string         // the fault with which the instances are created
}

// CreateInRegion is Create in the region that the hints region and target_cell choose. It also returns that region,
// or "" without such a hint. A cluster in no federation ignores them, like all hints that it does not know. If the
// answer of another region is lost, it succeeds, and the leader repeats the order. That region audits the client's
// address.
func (s *Service) CreateInRegion(ctx context.Context, caller policy.Caller, address string,
	spec CreateSpec) (*Created, string, error) {
	here := func(name string) (*Created, string, error) {
		created, err := s.Create(ctx, caller, spec)
		return created, name, err
	}
	if _, named := spec.Hints["region"]; !named && spec.Hints["target_cell"] == nil {
		return here("")
	}
	rd, err := s.core.Read(ctx)
	if err != nil {
		return nil, "", err
	}
	if regions.GetFederation(rd) == nil {
		return here("")
	}
	if err := cmp.Or(caller.Authorize(RuleCreate, caller.Own()), spec.Validate(), s.checkCounts(&spec)); err != nil {
		return nil, "", err
	}
	own := regions.Own(rd)
	region, err := hintedRegion(caller, rd, spec.Hints)
	if err == nil && region != own {
		err = checkPortable(&spec)
	}
	if err != nil {
		return nil, "", err
	}
	if region == own {
		return here(own)
	}
	req, created, err := s.newOrder(ctx, caller, address, rd, spec)
	if err != nil {
		return nil, "", err
	}
	to := offer{region: region}
	if region == federation.Any {
		to = s.search(ctx, caller, rd, spec, req.Order)
	} else if to.peer, err = s.Regions.Peer(ctx, region); err != nil {
		return nil, "", err
	}
	if to.peer == nil && to.Reason == "" {
		return here(own)
	}
	if to.peer == nil {
		spec.regional.noRoom = "No valid host was found. " + to.Reason
		if created, err = s.Create(ctx, caller, spec); isRefusal(err) {
			err = structs.Errorf(structs.KindOf(err), "%s. %s", strings.TrimSuffix(err.Error(), "."), to.Reason)
		}
		return created, own, err
	}
	req.Order.Region = to.region
	return created, to.region, s.placeOrder(ctx, to.peer, req, created)
}

// checkPortable refuses what exists in one region only.
func checkPortable(spec *CreateSpec) error {
	const format = "%s belong to one region (want a request to that region, without the hints region and target_cell)"
	switch {
	case slices.ContainsFunc(spec.Networks, func(n NetworkRequest) bool { return n.PortID != "" }):
		return invalid(format, "Ports")
	case slices.ContainsFunc(spec.Devices, func(d BlockDevice) bool {
		return !d.Suppressed &&
			(d.DestinationType == "volume" || d.SourceType == "volume" || d.SourceType == "snapshot")
	}):
		return invalid(format, "Volumes")
	case spec.Hints["group"] != nil:
		return invalid(format, "Server groups")
	}
	return checkNetworks(spec.Networks, spec.MaxCount)
}

// newOrder returns the order for a spec, without its region, and the answer if all instances are created.
func (s *Service) newOrder(ctx context.Context, caller policy.Caller, address string, rd state.Reader,
	spec CreateSpec) (*regions.OrderCreateRequest, *Created, error) {
	if caller.ProjectID == "" {
		return nil, nil, forbidden("Policy doesn't allow %s to be performed.", RuleCreate.Name())
	}
	flavor, err := usableFlavor(caller, rd, spec.FlavorID)
	if err != nil {
		return nil, nil, err
	}
	keys, err := publicKeys(rd, caller.UserID, spec.KeyName, spec.PublicKey)
	if err != nil {
		return nil, nil, err
	}
	spec.FlavorID, spec.PublicKey = flavor.Name, strings.Join(keys, "")
	if err := s.useNames(ctx, caller, &spec); err != nil {
		return nil, nil, err
	}
	created := &Created{ReservationID: "r-" + randomText(reservationLetters, 8),
		DiskConfig: cmp.Or(spec.DiskConfig, "MANUAL")}
	for range spec.MaxCount {
		created.IDs = append(created.IDs, structs.InstanceID(nomadlike.NewClusteredUUID()))
	}
	request, err := json.Marshal(orderRequest{credentialsOf(caller), address, spec, created.ReservationID})
	return &regions.OrderCreateRequest{
		Order: regions.Order{ID: nomadlike.NewUUID(), Instances: created.IDs, Request: request, CreatedAt: s.Time()},
		Pointer: regions.Pointer{ProjectID: caller.ProjectID, UserID: caller.UserID, Flavor: *flavor,
			ImageID: structs.ImageID(spec.ImageID), Zone: strings.Split(spec.Zone, ":")[0]}}, created, err
}

// useNames replaces the ids of networks and security groups by their names.
func (s *Service) useNames(ctx context.Context, caller policy.Caller, spec *CreateSpec) error {
	spec.Networks, spec.SecurityGroups = slices.Clone(spec.Networks), slices.Clone(spec.SecurityGroups)
	for i, asked := range spec.Networks {
		n, err := s.Networks.Network(ctx, caller, asked.NetworkID)
		switch {
		case structs.IsKind(err, structs.KindNotFound):
			return invalid("Network %s could not be found.", asked.NetworkID)
		case err != nil:
			return err
		case n.Name == "":
			return invalid("Network %s has no name, by which other regions could find theirs.", n.ID)
		}
		spec.Networks[i].NetworkID = n.Name
	}
	for i, asked := range spec.SecurityGroups {
		if !IsUUID(asked) {
			continue
		}
		if g, err := s.SecurityGroups.SecurityGroup(ctx, caller, asked); err == nil {
			spec.SecurityGroups[i] = g.Name
		} else if !structs.IsKind(err, structs.KindNotFound) {
			return err
		}
	}
	return nil
}

// offer is the room in one region. peer is nil for this one.
type offer struct {
	Room
	region string
	peer   Peer
}

// search returns this region if all instances fit, else the one with room for most. If none has room, it returns
// this region with the reasons of all.
func (s *Service) search(ctx context.Context, caller policy.Caller, rd state.Reader, spec CreateSpec,
	order regions.Order) offer {
	ctx, cancel := context.WithTimeout(ctx, searchTime)
	defer cancel()
	own := offer{region: regions.Own(rd)}
	others := slices.DeleteFunc(regions.Names(rd), func(name string) bool { return name == own.region })
	answers := make([]chan offer, len(others))
	for i, name := range others {
		answers[i] = make(chan offer, 1)
		go func() { answers[i] <- s.askRoom(ctx, name, &order) }()
	}
	room, err := s.room(ctx, caller, spec)
	if err != nil || room.Count == int(spec.MaxCount) { // without a plan, the scheduler decides
		return own
	}
	own.Room = *room
	best, reasons := own, fmt.Sprintf("No region has room. %s: %s", own.region, own.Reason)
	for _, answer := range answers {
		o := <-answer
		if reasons += fmt.Sprintf(" %s: %s", o.region, o.Reason); o.Count > best.Count {
			best = o
		}
		if best.Count == int(spec.MaxCount) {
			break
		}
	}
	if best.Reason = ""; best.Count == 0 {
		best.Reason = reasons
	}
	return best
}

func (s *Service) askRoom(ctx context.Context, region string, order *regions.Order) offer {
	if peer, err := s.Regions.Peer(ctx, region); err == nil {
		if room, err := peer.Room(ctx, order); err == nil {
			return offer{*room, region, peer}
		}
	}
	return offer{Room: Room{Reason: "The region does not answer."}, region: region}
}

// placeOrder stores an order and sends it. It corrects created by the receipt.
func (s *Service) placeOrder(ctx context.Context, to Peer, req *regions.OrderCreateRequest, created *Created) error {
	if _, err := regions.OrderCreate.Propose(ctx, s.core, req); err != nil {
		return err
	}
	receipt, _ := deliver(ctx, s.core, to, &req.Order) // the leader repeats what has failed
	switch {
	case receipt == nil:
	case receipt.Refusal != nil:
		return structs.Errorf(receipt.Refusal.Kind, "Region %s: %s", req.Order.Region, receipt.Refusal.Message)
	default:
		created.IDs, created.DiskConfig = created.IDs[:receipt.Count], receipt.DiskConfig
	}
	return nil
}
