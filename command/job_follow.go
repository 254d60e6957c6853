package command

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/kilonova-cloud/kilonova/api"
)

const followProse = "Waits until the job has settled. The exit code is 1 if its deployment or run fails, or if a " +
	"slot is unhealthy, held, lost or blocked, and 3 if the deployment waits for you. An interrupt ends only the " +
	"waiting."

const (
	// followOutage is how long a follower waits for a server that does not answer.
	followOutage = 30 * time.Second
	// followStall is how long it waits for a job in which only blocked slots are left.
	followStall = 3 * time.Second
	// followSlots is the size of the largest job for which it reports each slot.
	followSlots = 100
)

// follower waits for the effect of a command on a job, and prints the result.
type follower struct {
	detach bool

	*session
	client   *api.Client
	job      api.Job
	progress *progressLine
	states   map[string]string // of the slots, with their versions and reasons
}

func (f *follower) flags(set *flag.FlagSet) {
	set.BoolVar(&f.detach, "detach", false, "Do not wait for the result")
}

// open connects for a command about the job with a name.
func (f *follower) open(ctx context.Context, s *session, name string) (err error) {
	f.session, f.job.Name = s, name
	f.client, err = s.jobClient(ctx, name)
	return err
}

// follow takes the answer to a change of a job, and waits until the job has settled or is gone.
func (f *follower) follow(ctx context.Context, j api.Job, err error) error {
	if err != nil {
		return err
	}
	if f.job = j; j.Rollout != nil && f.general.region == "" && f.client.Region() != "" {
		f.notef("This changes the job only in region %s. -region chooses another.", f.client.Region())
	}
	if !f.detach {
		version := j.Version
		err = f.await(ctx, func() (bool, error) {
			f.reportRevert(ctx, &version)
			f.reportSlots(ctx)
			return f.job.Settled(), nil
		})
	}
	if api.IsStatus(err, http.StatusNotFound) && f.job.Goal == "purged" {
		f.notef("The job %s is gone.", j.Name)
		return nil
	} else if err != nil {
		return err
	}
	err = f.print(f.job, func(w io.Writer) {
		_, _ = fmt.Fprintf(w, "%s  version %d  %s: %s\n", j.Name, f.job.Version, f.job.Status, slotCounts(&f.job))
	})
	if err != nil || f.detach {
		return err
	}
	return f.verdict(ctx, &j)
}

func deploys(j *api.Job, statuses ...string) bool {
	return j.Deployment != nil && slices.Contains(statuses, j.Deployment.Status)
}

// verdict returns the error for a job that has settled. first is the job just after the command.
func (f *follower) verdict(ctx context.Context, first *api.Job) error {
	j := &f.job
	err := f.client.DeploymentFailure(ctx, *first)
	if ended, ok := errors.AsType[*api.DeploymentError](err); ok {
		ended.Deployment.Reason = printable(ended.Deployment.Reason)
		if ended.Deployment.Status == "failed" {
			f.notef("Its logs: kilonova job logs -version %d %s", first.Version, j.Name)
		}
	}
	if err != nil {
		return err
	}
	switch {
	case deploys(j, "paused"):
		f.notef("Waiting for: kilonova job resume %s", j.Name)
	case deploys(j, "waiting") && j.Deployment.Canaries != nil:
		f.notef("Waiting for: kilonova job promote %s %d", j.Name, j.Version)
	case deploys(j, "waiting"):
		f.notef("Waiting, because %s", printable(j.Deployment.Reason))
	case j.Status == api.JobDegraded:
		return f.explain(ctx, 0, "the job is degraded, and the cluster keeps trying")
	default:
		return nil
	}
	return exitError(ExitWaiting)
}

// explain prints the reasons of the slots of a run, or for 0 of a service, and returns an error.
func (f *follower) explain(ctx context.Context, run uint64, problem string) error {
	slots, err := f.client.JobSlots(ctx, f.job.Name)
	if err != nil {
		return err
	}
	slots = slices.DeleteFunc(slots, func(x api.Slot) bool { return slotReason(&x) == "" || run > 0 && x.Run != run })
	for _, x := range slots[:min(len(slots), 10)] {
		f.notef("%s is %s: %s", x.Name, x.State, printable(slotReason(&x)))
	}
	return fmt.Errorf("%s; see `kilonova job status %s`", problem, f.job.Name)
}

// followRun waits until a run has ended.
func (f *follower) followRun(ctx context.Context, run api.Run) (err error) {
	if !f.detach {
		err = f.await(ctx, func() (bool, error) {
			f.reportSlots(ctx)
			all, err := f.client.JobRuns(ctx, run.Job)
			i := slices.IndexFunc(all, func(r api.Run) bool { return r.Number == run.Number })
			if i >= 0 {
				run = all[i]
			}
			return err == nil && (i < 0 || run.Status != "running"), err
		})
	}
	if err == nil {
		err = f.print(run, func(w io.Writer) {
			_, _ = fmt.Fprintf(w, "%s  run %d  %s\n", run.Job, run.Number, run.Status)
		})
	}
	if err != nil || f.detach || run.Status == "complete" {
		return err
	}
	return f.explain(ctx, run.Number, pick(run.Status == "running", "the run waits, and the cluster keeps trying",
		"the run is not complete, and `kilonova job logs "+run.Job+"` has its output"))
}

// await reads the job until settled returns true, or until only blocked slots have been left for a while.
func (f *follower) await(ctx context.Context, settled func() (bool, error)) error {
	f.progress = startProgress(f.Err, f.Terminal)
	defer f.progress.Stop()
	answered, moved := time.Now(), time.Now()
	for pause := 20 * time.Millisecond; ; pause = min(pause+pause/4, time.Second) {
		j, err := f.client.Job(ctx, f.job.Name)
		done := false
		if err == nil {
			f.job = j
			done, err = settled()
		}
		if !isRefused(&f.job) {
			moved = time.Now()
		}
		refused, _ := errors.AsType[*api.Error](err)
		switch {
		case ctx.Err() != nil:
			f.progress.Note("The job goes on. `kilonova job status %s` shows its state.", f.job.Name)
			return ctx.Err()
		case done || err == nil && time.Since(moved) > followStall:
			return nil
		case err == nil:
			answered = time.Now()
			f.progress.Say("%s: %s", j.Name, slotCounts(&j))
		case refused != nil && refused.Status < 500 || time.Since(answered) > followOutage:
			return err
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
		}
	}
}

// isRefused reports whether a job waits only because the cluster refuses what its slots need. A slot that keeps
// its guest for that reason is still available.
func isRefused(j *api.Job) bool {
	others := j.Slots["unhealthy"] + j.Slots["held"] + j.Slots["lost"]
	return j.Status == api.JobDegraded && (j.Slots["blocked"] > 0 || others == 0)
}

// reportRevert prints why the version that was seen last has failed, when the job has the next one.
func (f *follower) reportRevert(ctx context.Context, seen *uint64) {
	if f.job.Version == *seen {
		return
	}
	all, _ := f.client.JobDeployments(ctx, f.job.Name) // the verdict says it again
	for _, d := range all {
		if d.Version == *seen && d.Status == "failed" {
			f.progress.Note("Version %d has failed: %s", d.Version, printable(d.Reason))
		}
	}
	*seen = f.job.Version
}

// reportSlots prints a line for each slot of a small job that has become available, or has another reason.
func (f *follower) reportSlots(ctx context.Context) {
	total := 0
	for _, n := range f.job.Slots {
		total += n
	}
	if total > followSlots {
		return
	}
	slots, err := f.client.JobSlots(ctx, f.job.Name)
	if err != nil {
		return
	}
	before := f.states
	f.states = map[string]string{}
	for _, x := range slots {
		f.states[x.Name] = fmt.Sprint(x.Version, x.State, x.Reason)
		if before == nil || before[x.Name] == f.states[x.Name] || (x.State != "available" && x.Reason == "") {
			continue
		}
		f.progress.Note("%s  version %d  %s after %s%s%s", x.Name, x.Version, slotState(x.Run > 0, x.State),
			f.progress.elapsed(),
			pick(x.Canary, " (canary)", pick(x.Extra, " (extra)", "")),
			pick(x.Reason == "", "", ": "+printable(x.Reason)))
	}
}

// slotCounts says how many slots of a job are in each state.
func slotCounts(j *api.Job) string {
	var counts []string
	for _, state := range slices.Sorted(maps.Keys(j.Slots)) {
		counts = append(counts, fmt.Sprintf("%d %s", j.Slots[state], slotState(j.Type == "batch", state)))
	}
	return pick(counts == nil, "no slots", joined(counts))
}

// slotState returns the state of a slot as the CLI prints it: in a batch job, "available" reads "running".
func slotState(batch bool, state string) string {
	return pick(batch && state == "available", "running", state)
}

// jobState returns the status of a job for people.
func jobState(j *api.Job) string {
	down := j.Type == "service" && j.Status == api.JobDegraded && j.Slots["available"] == 0
	return j.Status + pick(down, " (down)", "")
}
