package compute

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/kilonova-cloud/kilonova/nomadlike/duty"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/regions"
	"github.com/kilonova-cloud/kilonova/nomadlike/federation"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

const (
	// orderPause is the time between two repetitions of an order, and its age before the first.
	orderPause = 2 * time.Second
	// collectPause is the time between two searches for pointers to deleted instances.
	collectPause = 30 * time.Second
	// idsPerCall keeps a list of ids within the limits of RPC and of the log.
	idsPerCall = 10_000
)

// deliver sends an order and records its receipt. It returns the receipt even if recording it fails.
func deliver(ctx context.Context, p fsm.Proposer, to Peer, o *regions.Order) (*regions.Receipt, error) {
	call, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	receipt, err := to.Create(call, o)
	if err != nil {
		return nil, err
	}
	if receipt.ID != o.ID || receipt.Count < 0 || receipt.Count > len(o.Instances) ||
		(receipt.Count == 0) != (receipt.Refusal != nil) {
		return nil, structs.Errorf(structs.KindInternal, "region %s has sent an invalid receipt", o.Region)
	}
	_, err = regions.OrderSettle.Propose(ctx, p, &regions.OrderSettleRequest{Receipt: *receipt})
	return receipt, err
}

// Locate returns the other region that has an instance, or "". It authorizes nothing. If the instance's order has no
// answer yet, Locate repeats it, so that the region knows the instance; that fails if the region is down.
func (s *Service) Locate(ctx context.Context, id structs.InstanceID) (region string, err error) {
	rd := s.core.Stale()
	if regions.GetFederation(rd) == nil || instances.GetInstance(rd, id) != nil {
		return "", nil
	}
	if rd, err = s.core.Read(ctx); err != nil {
		return "", err
	}
	p := regions.GetPointer(rd, id)
	if p == nil || regions.Get(rd, p.Region) == nil {
		return "", nil
	}
	if o := regions.GetOrder(rd, p.Order); o != nil {
		peer, err := s.Regions.Peer(ctx, p.Region)
		if err != nil {
			return "", err
		}
		if _, err := deliver(ctx, s.core, peer, o); err != nil {
			return "", &federation.DownError{Region: p.Region, Cause: err}
		}
	}
	return p.Region, nil
}

// Unreached returns the reduced record of an instance in another region, and that region, if the caller may see it.
// Call it after a request was not forwarded.
func (s *Service) Unreached(caller policy.Caller, id structs.InstanceID) (*instances.Instance, string) {
	rd := s.core.Stale()
	p := regions.GetPointer(rd, id)
	if p == nil || regions.Get(rd, p.Region) == nil ||
		!caller.Can(policy.SeeProject, policy.Target{ProjectID: p.ProjectID}) {
		return nil, ""
	}
	return reduced(p), p.Region
}

// Sees reports whether the user of a token may see an instance to which this region has a pointer.
func (p LocalPeer) Sees(token string, id structs.InstanceID) bool {
	claims, err := p.Service.Tokens.Verify(token)
	if err != nil {
		return false
	}
	i, _ := p.Service.Unreached(claims.Caller(p.Policy.Set()), id)
	return i != nil
}

// reduced returns what a pointer knows of its instance.
func reduced(p *regions.Pointer) *instances.Instance {
	return &instances.Instance{ID: p.ID, Num: p.Num, ProjectID: p.ProjectID, UserID: p.UserID, Flavor: p.Flavor,
		ImageID: p.ImageID, Zone: p.Zone, CreatedAt: p.CreatedAt}
}

// KeepPointers is a duty of the leader: it repeats the orders without an answer, and removes the pointers to deleted
// instances. Without pointers it only waits.
func (s *Service) KeepPointers(ctx context.Context, l duty.Lead, logger hclog.Logger) {
	var wg sync.WaitGroup
	defer wg.Wait()
	every := func(subject string, pause time.Duration, wanted func(state.Reader) bool, step func(state.Reader) error) {
		idle := true
		duty.Loop{Subject: subject, Retry: pause}.Run(ctx, func(r *duty.Round) (err error) {
			rd := l.Stale()
			if !wanted(rd) {
				wanted(r.Watch(rd)) // only an idle loop wakes at changes
				idle = true
				return nil
			}
			if !idle {
				err = step(rd)
			}
			idle = false
			r.After(pause)
			return err
		})
	}
	wg.Go(func() {
		every("create instances in other regions", orderPause, regions.HasOrders,
			func(rd state.Reader) error { return s.repeatOrders(ctx, l, rd, logger) })
	})
	every("check instances in other regions", collectPause, regions.HasPointers,
		func(rd state.Reader) error { return s.collect(ctx, l, rd, "") })
}

// inRegions calls f for all regions of the map at once, and returns the first error by name. peer is nil for a
// region that was removed.
func inRegions[T any](ctx context.Context, s *Service, rd state.Reader, work map[string][]T,
	f func(peer Peer, items []T) error) error {
	names := slices.Sorted(maps.Keys(work))
	errs := make([]error, len(names))
	var wg sync.WaitGroup
	for i, name := range names {
		wg.Go(func() {
			var peer Peer
			if regions.Get(rd, name) != nil {
				if peer, errs[i] = s.Regions.Peer(ctx, name); errs[i] != nil {
					return
				}
			}
			errs[i] = duty.Guard(ctx, func() error { return f(peer, work[name]) })
		})
	}
	wg.Wait()
	return cmp.Or(errs...)
}

func (s *Service) repeatOrders(ctx context.Context, p fsm.Proposer, rd state.Reader, logger hclog.Logger) error {
	due := map[string][]*regions.Order{}
	for o := range regions.Orders(rd) {
		if s.Time().Sub(o.CreatedAt).Abs() >= orderPause {
			due[o.Region] = append(due[o.Region], o)
		}
	}
	return inRegions(ctx, s, rd, due, func(peer Peer, orders []*regions.Order) (failed error) {
		for _, o := range orders {
			var receipt *regions.Receipt
			var err error
			if peer == nil {
				_, err = regions.OrderSettle.Propose(ctx, p,
					&regions.OrderSettleRequest{Receipt: regions.Receipt{ID: o.ID}})
			} else if receipt, err = deliver(ctx, p, peer, o); err == nil && receipt.Refusal != nil {
				logger.Warn("region refused instances", "region", o.Region, "first", o.Instances[0], "count",
					len(o.Instances), "error", receipt.Refusal)
			}
			failed = cmp.Or(failed, err)
		}
		return failed
	})
}

// collect removes the pointers of a project, or of all for "", to deleted instances and removed regions.
func (s *Service) collect(ctx context.Context, p fsm.Proposer, rd state.Reader, project structs.ProjectID) error {
	confirmed := map[string][]structs.InstanceID{}
	for pointer := range regions.Pointers(rd, project) {
		if pointer.Order == "" {
			confirmed[pointer.Region] = append(confirmed[pointer.Region], pointer.ID)
		}
	}
	return inRegions(ctx, s, rd, confirmed, func(peer Peer, all []structs.InstanceID) (err error) {
		for ids := range slices.Chunk(all, idsPerCall) {
			gone := &IDList{ids}
			if peer != nil {
				call, cancel := context.WithTimeout(ctx, peerTimeout)
				gone, err = peer.Deleted(call, gone)
				cancel()
			}
			if err == nil && len(gone.IDs) > 0 {
				_, err = regions.PointerDelete.Propose(ctx, p, &regions.PointerDeleteRequest{IDs: gone.IDs})
			}
			if err != nil {
				return err
			}
		}
		return nil
	})
}
