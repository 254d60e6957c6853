package federation

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/regions"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// surveyPause is the time between two surveys. They find a promoted region, and keep the connections open.
const surveyPause = 2 * time.Second

type statusRequest struct {
	Region string `codec:"region"` // that the caller expects at the address
}

// status is the answer of a region that has a leader.
type status struct {
	Version regions.Version `codec:"version"`
	AgeMS   int64           `codec:"age"` // of its copy of the shared tables
	Removed []string        `codec:"removed,omitempty"`
	Hold    string          `codec:"hold,omitempty"` // the reason of its regions.Hold
	addr    string          // of the server that has answered
}

func (f *Federation) rpcStatus(ctx context.Context, _ string, req *statusRequest) (*status, error) {
	st, err := f.core.Read(ctx)
	if err != nil {
		return nil, err
	}
	if req.Region != f.cfg.Region || !joined(st) {
		return nil, structs.Errorf(structs.KindUnavailable, "this server is not in region %.64q of a federation",
			req.Region)
	}
	s := &status{Version: regions.GetFederation(st).Version, Removed: regions.GetFederation(st).Removed}
	hold := regions.GetHold(st)
	if hold != nil {
		s.Hold = hold.Reason
	}
	if at := regions.CopiedAt(st); at != 0 {
		s.AgeMS = max(0, now().Sub(at).Milliseconds())
	}
	return s, nil
}

// Status is what a region answers at the moment.
type Status struct {
	*regions.Region
	Authoritative bool
	Err           error // nil if it answers
	// Lag is 0 if it has the newest identities, and else at least the time since it has had them.
	Lag time.Duration
	// Hold says why it does not follow the authoritative region, or is "".
	Hold string
}

// Survey asks all regions for their status, and returns them by name. A cluster that is alone has none.
func (f *Federation) Survey(ctx context.Context) []Status {
	st := f.core.Stale()
	var all []Status
	for r := range regions.All(st) {
		all = append(all, Status{Region: r, Authoritative: r.Name == regions.Authority(st)})
	}
	answers := make([]*status, len(all))
	var wg sync.WaitGroup
	for i := range all {
		wg.Go(func() { answers[i], all[i].Err = f.surveyOne(ctx, all[i].Name) })
	}
	wg.Wait()
	if ctx.Err() == nil {
		f.keepClaims(all, answers)
	}
	var original *status
	for i, s := range all {
		if s.Authoritative {
			original = answers[i]
		}
	}
	for i, a := range answers {
		if a == nil {
			continue
		}
		all[i].Hold = a.Hold
		own := regions.GetFederation(st)
		strayed := a.Version.Compare(own.Version) > 0 && slices.Contains(own.Removed, a.Version.Authority)
		if strayed && regions.Followed(st) == "" { // a copy may have missed that region's return
			all[i].Hold = fmt.Sprintf("it follows the removed region %s, and must join again", a.Version.Authority)
		}
		if original == nil || all[i].Hold != "" || !a.Version.Includes(original.Version) {
			all[i].Lag = max(time.Duration(a.AgeMS), 1) * time.Millisecond
		}
	}
	return all
}

func (f *Federation) surveyOne(ctx context.Context, region string) (*status, error) {
	if region == f.cfg.Region {
		ctx, cancel := context.WithTimeout(ctx, reachTimeout)
		defer cancel()
		return f.rpcStatus(ctx, region, &statusRequest{region})
	}
	return f.status(ctx, region)
}

// keepClaims stores the answers of a survey together, so that source never has the claim of a removed region without
// the answers of those that know of the removal.
func (f *Federation) keepClaims(all []Status, answers []*status) {
	f.mu.Lock()
	defer f.mu.Unlock()
	claims := map[string]*status{}
	for i, s := range all {
		answered := f.claims[s.Name] != nil
		var down *DownError
		switch {
		case s.Name == f.cfg.Region:
		case s.Err == nil:
			claims[s.Name] = answers[i]
			if !answered {
				f.logger.Info("region answers", "region", s.Name, "server", answers[i].addr)
			}
		case answered && errors.As(s.Err, &down):
			f.logger.Warn("region does not answer", "region", s.Name, "error", down.Cause)
		}
	}
	f.claims = claims
}

// removed returns the removed regions by the newest answer in this region's epoch. The caller holds f.mu.
func (f *Federation) removed(own *regions.Federation) []string {
	newest := &status{Version: own.Version, Removed: own.Removed}
	for _, s := range f.claims {
		if s.Version.Compare(own.Version) == 0 && s.Version.Serial > newest.Version.Serial {
			newest = s
		}
	}
	return newest.Removed
}

// source returns the region whose shared tables this one must copy, or "" if it has the original: one that knows
// of a later promotion, or else the authoritative one. The promotion of a removed region does not count.
func (f *Federation) source() string {
	st := f.core.Stale()
	if !joined(st) { // after the restore of an older state
		return ""
	}
	source, best := regions.Followed(st), regions.GetFederation(st).Version
	f.mu.Lock()
	defer f.mu.Unlock()
	removed := f.removed(regions.GetFederation(st))
	hold := cmp.Or(regions.GetHold(st), &regions.Hold{})
	for r := range regions.All(st) {
		claim := f.claims[r.Name]
		if claim == nil || claim.Version.Pending() || slices.Contains(removed, claim.Version.Authority) {
			continue
		}
		if claim.Version.Authority == hold.RemovedSource && claim.Version.Epoch <= hold.Epoch {
			continue
		}
		if claim.Version.Compare(best) > 0 {
			source, best = r.Name, claim.Version
		}
	}
	return source
}
