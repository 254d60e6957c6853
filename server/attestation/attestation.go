// Package attestation asks an operator's verifier whether hosts can be trusted, as a duty of the leader.
package attestation

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/kilonova-cloud/kilonova/internal/clock"
	"github.com/kilonova-cloud/kilonova/nomadlike/duty"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
)

// Limits: the hosts that are verified at a time and in one log entry, and the bytes of a stored reason.
const (
	batchSize = 32
	maxReason = 255
)

// Keeper renews the verdicts on hosts.
type Keeper struct {
	Verify   Verifier
	Interval time.Duration // between two attempts for one host
	TTL      time.Duration // of a verdict
	Timeout  time.Duration // of one attempt
	Logger   hclog.Logger
}

// Run verifies hosts until ctx ends.
func (k *Keeper) Run(ctx context.Context, l duty.Lead) {
	duty.Loop{Every: time.Second}.Run(ctx, func(*duty.Round) error {
		if err := k.round(ctx, l); err != nil {
			return err
		}
		return failedAttempt(l.Stale())
	})
}

// failedAttempt returns the error of the first host whose last attempt has brought no verdict.
func failedAttempt(r state.Reader) error {
	for h := range instances.Hosts(r) {
		if h.Status != instances.HostDown && h.Attestation != nil && h.Attestation.Error != "" {
			return fmt.Errorf("verify host %s: %s", h.Name, h.Attestation.Error)
		}
	}
	return nil
}

// round verifies the hosts that are due.
func (k *Keeper) round(ctx context.Context, l duty.Lead) error {
	r, now := l.Stale(), l.WallClock().Now()
	due := slices.Collect(state.Where(instances.Hosts(r), func(h *instances.Host) bool {
		if h.Status == instances.HostDown {
			return false
		}
		return h.Attestation == nil || now.Sub(clock.Past(h.Attestation.AskedAt.Time(), now)) >= k.Interval
	}))
	for batch := range slices.Chunk(due, batchSize) {
		req := &instances.HostAttestRequest{Attempts: make([]instances.HostAttempt, len(batch))}
		var wg sync.WaitGroup
		for i, h := range batch {
			wg.Go(func() {
				req.Attempts[i] = instances.HostAttempt{HostID: h.ID, Epoch: h.Epoch, Attestation: k.attempt(ctx, h)}
			})
		}
		if wg.Wait(); ctx.Err() != nil {
			return ctx.Err()
		}
		if _, err := commands.HostAttest.Propose(ctx, l, req); err != nil {
			return err
		}
	}
	return nil
}

// attempt asks the verifier once, and logs what has changed.
func (k *Keeper) attempt(ctx context.Context, h *instances.Host) instances.Attestation {
	ctx, cancel := context.WithTimeout(ctx, k.Timeout)
	defer cancel()
	at := structs.TimeOf(time.Now())
	var verdict instances.Verdict
	var reason string
	err := duty.Guard(ctx, func() (err error) {
		verdict, reason, err = k.Verify(ctx, h)
		return err
	})
	if err != nil {
		if h.Attestation == nil || h.Attestation.Error == "" {
			k.Logger.Warn("host cannot be verified", "host", h.Name, "error", err)
		}
		return instances.Attestation{AskedAt: at, Error: short(err.Error())}
	}
	if reason = short(reason); verdict != h.Verdict() {
		k.Logger.Info("verdict on host changed", "host", h.Name, "verdict", verdict, "reason", reason)
	}
	return instances.Attestation{Verdict: verdict, Reason: reason, At: at, Expires: at.Add(k.TTL), AskedAt: at}
}

func short(text string) string {
	return strings.TrimSpace(strings.ToValidUTF8(text[:min(len(text), maxReason)], ""))
}
