package command

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/kilonova-cloud/kilonova/api"
)

const followProse = "Waits until no slot changes any more, and fails with the reasons if one is unhealthy, held, " +
	"lost or blocked. An interrupt ends only the waiting."

// followOutage is how long followJob waits for a server that does not answer.
const followOutage = 30 * time.Second

// followJob waits until a job has settled or is gone, unless detach is set, and prints it.
func (s *session) followJob(ctx context.Context, client *api.Client, j api.Job, detach bool) (err error) {
	name := j.Name
	if !detach {
		j, err = s.awaitJob(ctx, client, j)
	}
	switch {
	case ctx.Err() != nil:
		s.notef("\nThe job goes on. `kilonova job status %s` shows its state.", name)
		return ctx.Err()
	case api.IsStatus(err, http.StatusNotFound) && j.Goal == "purged":
		s.notef("The job %s is gone.", name)
		return nil
	case err != nil:
		return err
	}
	err = s.print(j, func(w io.Writer) {
		_, _ = fmt.Fprintf(w, "%s  version %d  %s: %s\n", name, j.Version, j.Status, slotCounts(&j))
	})
	if err != nil || detach || j.Status != api.JobDegraded {
		return err
	}
	slots, err := client.JobSlots(ctx, name)
	if err != nil {
		return err
	}
	slots = slices.DeleteFunc(slots, func(x api.Slot) bool { return x.Reason == "" })
	for _, x := range slots[:min(len(slots), 10)] {
		s.notef("%s is %s: %s", x.Name, x.State, printable(x.Reason))
	}
	return fmt.Errorf("the job is degraded, and the cluster keeps trying; see `kilonova job status %s`", name)
}

// awaitJob returns the last state of the job that it has seen, also with an error.
func (s *session) awaitJob(ctx context.Context, client *api.Client, j api.Job) (api.Job, error) {
	p := startProgress(s.Err, s.Terminal)
	defer p.Stop()
	var failing time.Time
	for pause := 50 * time.Millisecond; j.Status == api.JobChanging; pause = min(pause+pause/4, time.Second) {
		p.Say("%s: %s", j.Name, slotCounts(&j))
		select {
		case <-time.After(pause): // a large job changes all the time
		case <-ctx.Done():
			return j, ctx.Err()
		}
		next, err := client.WatchJob(ctx, j.Name, j.Index)
		refused, _ := errors.AsType[*api.Error](err)
		switch {
		case err == nil:
			j, failing = next, time.Time{}
		case refused != nil && refused.Status < 500 || !failing.IsZero() && time.Since(failing) > followOutage:
			return j, err
		case failing.IsZero():
			failing = time.Now()
		}
	}
	return j, nil
}

// slotCounts says how many slots of a job are in each state.
func slotCounts(j *api.Job) string {
	var counts []string
	for _, state := range slices.Sorted(maps.Keys(j.Slots)) {
		counts = append(counts, fmt.Sprintf("%d %s", j.Slots[state], state))
	}
	return pick(counts == nil, "no slots", joined(counts))
}
