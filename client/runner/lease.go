package runner

import (
	"context"
	"errors"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/operation"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// ErrNoLease is returned by Config.Admit if the lease has ended since the work was received.
var ErrNoLease = errors.New("the host's lease has ended")

// attemptWithLease executes a step. If the host's lease ends first, the cluster may have given the
// work to another host. The step then waits until the cluster sends it again, or ctx ends.
func (r *Runner) attemptWithLease(ctx context.Context, t *task, j *job, s operation.Step,
	attempt int) instances.Outcome {
	for {
		r.mu.Lock()
		j.term = r.instances[j.work.Instance.ID].term
		r.mu.Unlock()
		o := r.attempt(ctx, j, s, attempt)
		if !j.interrupted {
			return o
		}
		select {
		case <-t.resent:
		case <-ctx.Done():
			return o
		}
	}
}

// doAdmitted executes a step if the lease allows it, and sets j.interrupted if it does not.
func (j *job) doAdmitted(ctx context.Context, step instances.StepName) (instances.PowerState, error) {
	allowed, err := j.admit(ctx, step)
	if j.interrupted = errors.Is(err, ErrNoLease); err != nil {
		return instances.PowerNoState, err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(allowed, cancel)()
	power, err := j.do(ctx, step)
	j.interrupted = errors.Is(err, ErrNoLease) || err != nil && allowed.Err() != nil
	return power, err
}

func (j *job) admit(ctx context.Context, step instances.StepName) (context.Context, error) {
	if j.r.cfg.Admit == nil || step == instances.StepImage { // a download touches no guest
		return context.Background(), nil
	}
	return j.r.cfg.Admit(ctx, j.work.Instance.ID, step, j.term)
}

// stepFence cuts the power of a guest that is about to be evacuated.
func stepFence(ctx context.Context, j *job) (instances.PowerState, error) {
	err := j.r.cfg.Driver.Stop(ctx, &driver.StopRequest{InstanceRef: *j.ref()})
	if errors.Is(err, driver.ErrNotFound) {
		return instances.PowerNoState, nil
	}
	return instances.PowerShutdown, err
}
