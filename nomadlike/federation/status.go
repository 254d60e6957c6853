package federation

import (
	"context"
	"errors"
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
	s := &status{Version: regions.GetFederation(st).Version}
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
}

// Survey asks all regions for their status, and returns them by name. A cluster that is alone has none.
func (f *Federation) Survey(ctx context.Context) []Status {
	st := f.core.Stale()
	var all []Status
	for r := range regions.All(st) {
		all = append(all, Status{Region: r, Authoritative: r.Name == regions.GetFederation(st).Version.Authority})
	}
	answers := make([]*status, len(all))
	var wg sync.WaitGroup
	for i := range all {
		wg.Go(func() { answers[i], all[i].Err = f.surveyOne(ctx, all[i].Name) })
	}
	wg.Wait()
	var original *status
	for i, s := range all {
		if s.Authoritative {
			original = answers[i]
		}
	}
	for i, a := range answers {
		if a != nil && (original == nil || !a.Version.Includes(original.Version)) {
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
	s, err := f.status(ctx, region)
	if ctx.Err() != nil {
		return s, err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	_, was := f.claims[region]
	var down *DownError
	if delete(f.claims, region); err == nil {
		f.claims[region] = s.Version
	}
	if err == nil && !was {
		f.logger.Info("region answers", "region", region, "server", s.addr)
	} else if was && errors.As(err, &down) {
		f.logger.Warn("region does not answer", "region", region, "error", down.Cause)
	}
	return s, err
}

// source returns the region whose shared tables this one must copy, or "" if it has the original: one that knows
// of a later promotion, or else the authoritative one.
func (f *Federation) source() string {
	st := f.core.Stale()
	if !joined(st) { // after the restore of an older state
		return ""
	}
	source, best := regions.Followed(st), regions.GetFederation(st).Version
	f.mu.Lock()
	defer f.mu.Unlock()
	for r := range regions.All(st) {
		if claim, ok := f.claims[r.Name]; ok && !claim.Pending() && claim.Compare(best) > 0 {
			source, best = r.Name, claim
		}
	}
	return source
}
