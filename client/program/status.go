package program

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/client/health"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
)

const (
	// maxSilence is how long a runner may not report. It does so after each wait, unless it is busy with a change.
	maxSilence = 3 * time.Minute
	// maxProbeGap is the pause after which a check begins anew. Without servers, there are no checks.
	maxProbeGap = 10 * time.Second
)

// status is a report of a runner. It comes from the guest, so no text of it reaches the cluster.
type status struct{ version, state string }

var errNoVerdict = errors.New("the runner has not reported its version yet")

// Probe is the health.Probe of a check that names a program.
func (s *Service) Probe(ctx context.Context, t health.Target, c networks.Check) (failure string, err error) {
	g := s.guest(t.InstanceID)
	for {
		g.mu.Lock()
		if g.wanted != c.Program || g.boot != t.Boot || time.Since(g.probed) > maxProbeGap {
			g.wanted, g.boot = c.Program, t.Boot
			g.status, g.heard = nil, time.Now()
			g.notify()
		}
		g.probed = time.Now()
		failure, err = g.verdict()
		changed := g.changed
		g.mu.Unlock()
		if err == nil {
			return failure, nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
		if ctx.Err() != nil { // a check that was replaced must not set its version again
			return "", err
		}
	}
}

// verdict returns the result of the check. The caller holds g.mu.
func (g *guest) verdict() (failure string, err error) {
	if time.Since(g.heard) > maxSilence {
		return jobs.RunnerIsSilent, nil
	}
	if g.status == nil || g.status.version != g.wanted || g.program == nil {
		return "", errNoVerdict
	}
	state, detail, _ := strings.Cut(g.status.state, "-")
	switch state {
	case "running":
		return "", nil
	case "exited":
		code, _ := strconv.ParseUint(detail, 10, 8)
		return fmt.Sprint("its command has exited with code ", code), nil
	case "file":
		return fmt.Sprintf("its file %q cannot be written", g.program.Paths[detail]), nil
	case "change":
		return fmt.Sprintf("on_change of its file %q has failed", g.program.Paths[detail]), nil
	case "stopped":
		return "its guest has shut down or reboots", nil
	case "key":
		return "its key cannot be changed", nil
	}
	return "", errNoVerdict
}

func (g *guest) setStatus(s status) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.status == nil || *g.status != s {
		g.notify()
	}
	g.status, g.heard = &s, time.Now()
}

// notify wakes those who wait. The caller holds g.mu.
func (g *guest) notify() {
	close(g.changed)
	g.changed = make(chan struct{})
}
