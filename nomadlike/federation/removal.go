package federation

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/duty"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/regions"
	"github.com/kilonova-cloud/kilonova/nomadlike/rpc"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Remove is ForceRemove, but returns KindConflict if the region and another one are both silent. Regions that are
// cut off together would go on trusting each other, and follow a promotion of the removed one.
func (f *Federation) Remove(ctx context.Context, name string) error {
	st := f.core.Stale()
	if !joined(st) || regions.Followed(st) != "" || hasLeft(st) {
		return f.ForceRemove(ctx, name) // which refuses in the first two cases
	}
	var silent []string
	for _, s := range f.Survey(ctx) {
		if s.Err != nil {
			silent = append(silent, s.Name)
		}
	}
	if len(silent) > 1 && slices.Contains(silent, name) {
		return structs.Errorf(structs.KindConflict, "the regions %s do not answer, and none of them would learn of "+
			"the removal (want `kilonova region remove -force %s` if its servers are off for good, or if this "+
			"region was itself removed)", strings.Join(silent, ", "), name)
	}
	return f.ForceRemove(ctx, name)
}

// hasLeft reports whether this region has its authority from a promotion after its removal. The others refuse
// it, so they never answer.
func hasLeft(st state.Reader) bool {
	own := regions.GetFederation(st)
	return own.Departure().Compare(own.Version) == 0
}

// ForceRemove takes a region out of the federation. It ends all tokens of the built-in Identity service.
func (f *Federation) ForceRemove(ctx context.Context, name string) error {
	_, err := regions.Remove.Propose(ctx, f.core, newRemoval(name))
	return err
}

func newRemoval(name string) *regions.RemoveRequest {
	return &regions.RemoveRequest{Name: name, GossipKey: newKey(), TokenKey: nomadlike.NewTokenKey(now())}
}

// A region that has missed a removal cannot tell the removed region's promotion from a failover, so the removed
// region must record the difference. The others refuse its connections, except those for a join: it asks over these.

// watchRemoval calls checkRemoval while the authoritative region does not answer, until ctx ends.
func (f *Federation) watchRemoval(ctx context.Context) {
	loop := duty.Loop{Subject: "check this region's membership", Every: surveyPause, Retry: surveyPause}
	loop.Run(ctx, func(*duty.Round) error {
		st := f.core.Stale()
		f.mu.Lock()
		down := f.claims != nil && f.claims[regions.Followed(st)] == nil
		f.mu.Unlock()
		if !down {
			return nil
		}
		return f.checkRemoval(ctx, st)
	})
}

// checkRemoval stores a hold if another region says that this one was removed. It returns an error if it cannot.
func (f *Federation) checkRemoval(ctx context.Context, st state.Reader) error {
	hold := *cmp.Or(regions.GetHold(st), &regions.Hold{})
	if hold.Removed || regions.Followed(st) == "" || regions.GetFederation(st).Version.Pending() {
		return nil
	}
	removed := f.askRemoval(ctx, st)
	if !removed {
		return nil
	}
	hold.Removed = true
	hold.Reason = fmt.Sprintf("region %s was removed from the federation", f.cfg.Region)
	f.logger.Warn("this region was removed from the federation")
	_, err := regions.HoldPut.Propose(ctx, f.core, &hold)
	if structs.IsChanged(err) { // the leader and a promotion may both have asked
		if st, err = f.core.Read(ctx); err == nil {
			return f.checkRemoval(ctx, st)
		}
	}
	return err
}

// askRemoval reports whether any server of another region knows that this region was removed.
func (f *Federation) askRemoval(ctx context.Context, st state.Reader) bool {
	ctx, cancel := context.WithTimeout(ctx, reachTimeout)
	defer cancel()
	own := regions.GetFederation(st)
	req := &joinRequest{AsksRemoval: true, Applicant: regions.Applicant{Region: regions.Region{Name: f.cfg.Region},
		Federation: own.ID, Version: own.Version}}
	var removed atomic.Bool
	ask := func(addr, pin string) {
		answer, err := rpc.JoinRegion[regions.JoinRequest](ctx, f.pool, addr, pin, req)
		if err == nil && len(answer.Federation.Removed) > 0 {
			removed.Store(true)
			cancel()
		}
	}
	var wg sync.WaitGroup
	for r := range regions.All(st) {
		if r.Name == f.cfg.Region {
			continue
		}
		for _, addr := range f.addresses(r) {
			if f.cfg.TLS == nil {
				wg.Go(func() { ask(addr, "") })
			}
			for _, ca := range r.CAs {
				wg.Go(func() { ask(addr, rpc.Fingerprint(ca)) })
			}
		}
	}
	wg.Wait()
	return removed.Load()
}

// answerRemoval returns an empty record, with only the applicant's name in Removed if that is true. A copy that is
// older than the applicant's may have missed its return.
func answerRemoval(st state.Reader, a *regions.Applicant) *regions.JoinRequest {
	answer := &regions.JoinRequest{}
	own := cmp.Or(regions.GetFederation(st), &regions.Federation{})
	if own.Departure().Compare(a.Version) > 0 { // its removals are not those of the applicant's federation
		return answer
	}
	if own.ID == a.Federation && own.Version.Includes(a.Version) && slices.Contains(own.Removed, a.Region.Name) {
		answer.Federation.Removed = []string{a.Region.Name}
	}
	return answer
}
