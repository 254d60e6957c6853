package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"sync"

	"github.com/kilonova-cloud/kilonova/api"
)

const regionsProse = "For a job with a block multiregion it covers all regions, unless -region is given."

// regionalJobs are the jobs that a rollout has submitted, or will submit.
type regionalJobs struct {
	*session
	regionsStatus
	client *api.Client
	name   string
	home   string // the region that has the rollout
}

// regionsStatus is the result of commands about a job with a block multiregion.
type regionsStatus struct {
	Rollout      *api.Rollout   `json:"rollout"`
	RolloutError string         `json:"rollout_error,omitempty"`
	Regions      []*regionalJob `json:"regions"`
}

type regionalJob struct {
	Name  string     `json:"name"`
	Job   *api.Job   `json:"job"` // nil if the region has none
	Slots []api.Slot `json:"slots,omitempty"`
	Error string     `json:"error,omitempty"`
}

// findRegionalJobs returns nil for an ordinary job, and if -region is given. It works while the region of the rollout
// is down, because each job has the names of all regions.
func (s *session) findRegionalJobs(ctx context.Context, client *api.Client, name string) (*regionalJobs, error) {
	if s.general.region != "" || client.Region() == "" {
		return nil, nil
	}
	j, jobErr := found(client.Job(ctx, name))
	r, err := found(client.Rollout(ctx, name))
	if err := cmp.Or(jobErr, err); err != nil {
		return nil, err
	}
	if j == nil && r == nil || j != nil && j.Rollout == nil && !r.Active() {
		return nil, nil
	}
	a := &regionalJobs{session: s, client: client, name: name, home: client.Region()}
	if j != nil && j.Rollout != nil {
		if !r.Active() && j.Rollout.Region != a.home && (r == nil || r.CreatedAt.Before(j.UpdatedAt.Time)) {
			a.home = j.Rollout.Region
			if r, err = found(client.In(a.home).Rollout(ctx, name)); err != nil {
				a.RolloutError = err.Error()
			}
		}
		defer a.add(j.Rollout.Regions...)
	}
	a.setRollout(r)
	return a, nil
}

// found returns nil for the answer 404.
func found[T any](v T, err error) (*T, error) {
	if api.IsStatus(err, http.StatusNotFound) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	return &v, nil
}

func (a *regionalJobs) setRollout(r *api.Rollout) {
	for i := 0; r != nil && i < len(r.Regions); i++ {
		a.add(r.Regions[i].Name)
	}
	a.Rollout = r
}

func (a *regionalJobs) add(names ...string) {
	for _, name := range names {
		if !slices.ContainsFunc(a.Regions, func(r *regionalJob) bool { return r.Name == name }) {
			a.Regions = append(a.Regions, &regionalJob{Name: name})
		}
	}
}

// each calls f for all regions at once, except those that have failed before.
func (a *regionalJobs) each(f func(*api.Client, *regionalJob) error) {
	var wg sync.WaitGroup
	for _, r := range a.Regions {
		if r.Error == "" {
			wg.Go(func() {
				if err := f(a.client.In(r.Name), r); err != nil {
					r.Error = err.Error()
				}
			})
		}
	}
	wg.Wait()
}

func (a *regionalJobs) read(ctx context.Context) {
	a.each(func(c *api.Client, r *regionalJob) (err error) {
		r.Job, err = found(c.Job(ctx, a.name))
		return err
	})
}

// belongs reports whether a region has a job that orders cover. One of another region that no rollout has submitted
// only has the same name.
func (a *regionalJobs) belongs(r *regionalJob) bool {
	return r.Job != nil && (r.Job.Rollout != nil || r.Name == a.client.Region())
}

// failure returns an error if a region has not answered, or has refused.
func (a *regionalJobs) failure() error {
	var all []error
	if a.RolloutError != "" {
		all = append(all, fmt.Errorf("the rollout in region %s: %s", printable(a.home), printable(a.RolloutError)))
	}
	for _, r := range a.Regions {
		if r.Error != "" {
			all = append(all, fmt.Errorf("region %s: %s", printable(r.Name), printable(r.Error)))
		}
	}
	return errors.Join(all...)
}

func (a *regionalJobs) printBriefly() error {
	return a.print(a.regionsStatus, func(w io.Writer) {
		for _, r := range a.Regions {
			if j := r.Job; j != nil {
				_, _ = fmt.Fprintf(w, "%s  %s  version %d  %s: %s\n", a.name, r.Name, j.Version, j.Status,
					slotCounts(j))
			}
		}
		if a.Rollout != nil {
			_, _ = fmt.Fprintf(w, "%s  rollout %s\n", a.name, a.Rollout.Status)
		}
	})
}

func (a *regionalJobs) status(ctx context.Context) error {
	a.read(ctx)
	a.each(func(c *api.Client, r *regionalJob) (err error) {
		if r.Job != nil {
			r.Slots, err = c.JobSlots(ctx, a.name)
		}
		return err
	})
	return cmp.Or(a.print(a.regionsStatus, a.writeStatus), a.failure())
}

func (a *regionalJobs) writeStatus(w io.Writer) {
	if r := a.Rollout; r != nil {
		details(w, [][2]string{{"Rollout", r.Status + pick(r.Reason == "", "", ": "+r.Reason)}, {"Led by", r.Region},
			{"Changed", moment(r.UpdatedAt.Time)}})
		rows := [][]string{{"Region", "Rollout", "Version", "Reason"}}
		for _, region := range r.Regions {
			rows = append(rows, []string{region.Name, region.Status, number(int(region.Version)), region.Reason})
		}
		_, _ = fmt.Fprintln(w)
		table(w, rows)
	}
	for _, r := range a.Regions {
		_, _ = fmt.Fprintf(w, "\nRegion %s%s\n", printable(r.Name), pick(r.Error != "", ": unknown",
			pick(r.Job == nil, ": no job", "")))
		if r.Job != nil && r.Error == "" {
			jobStatus{*r.Job, r.Slots}.write(w)
		}
	}
}

// promote promotes the canaries of all regions that have some, and follows the rollout.
func (a *regionalJobs) promote(ctx context.Context, detach bool) error {
	a.read(ctx)
	waits := func(r *regionalJob) bool {
		return a.belongs(r) && r.Job.Deployment != nil && r.Job.Deployment.Canaries != nil
	}
	if !slices.ContainsFunc(a.Regions, waits) {
		return errors.Join(fmt.Errorf("job %s has no available canaries to promote", a.name), a.failure())
	}
	follows := !detach && a.Rollout.Active()
	a.each(func(c *api.Client, r *regionalJob) (err error) {
		if !waits(r) {
			return nil
		}
		if *r.Job, err = c.OrderDeployment(ctx, a.name, api.Promote); err != nil || detach || follows {
			return err
		}
		return a.settle(ctx, c, r)
	})
	if follows && a.failure() == nil {
		return a.follow(ctx)
	}
	return cmp.Or(a.printBriefly(), a.failure())
}

// settle waits until the job of a region is gone or does not change by itself.
func (a *regionalJobs) settle(ctx context.Context, c *api.Client, r *regionalJob) error {
	err := pollNative(ctx, func() (done bool, err error) {
		r.Job, err = found(c.Job(ctx, a.name))
		return r.Job == nil || r.Job.Status != api.JobChanging && !deploys(r.Job, "running"), err
	})
	if err == nil && r.Job != nil && (r.Job.Status == api.JobDegraded || deploys(r.Job, "failed") &&
		r.Job.Goal == "running") {
		return fmt.Errorf("the job is %s; see `kilonova job status %s`", r.Job.Status, a.name)
	}
	return err
}

// stop ends the rollout first, so that it submits no job afterwards, and then stops the job in each region.
func (a *regionalJobs) stop(ctx context.Context, o api.StopOptions, detach bool) error {
	home := a.client.In(a.home)
	if a.Rollout.Active() {
		err := home.CancelRollout(ctx, a.name, false)
		if id := a.Rollout.ID; err == nil {
			err = pollNative(ctx, func() (bool, error) {
				r, err := home.Rollout(ctx, a.name)
				if err == nil {
					a.setRollout(&r)
				}
				return !r.Active() || r.ID != id, err
			})
		}
		if err != nil {
			a.RolloutError = err.Error()
		}
	}
	a.read(ctx)
	a.each(func(c *api.Client, r *regionalJob) error {
		if !a.belongs(r) {
			return nil
		}
		if err := c.StopJob(ctx, a.name, o); err != nil || detach {
			return err
		}
		return a.settle(ctx, c, r)
	})
	for _, r := range a.Regions {
		if r.Job != nil && !a.belongs(r) {
			a.notef("The job in region %s is not from a rollout, and stays. -region stops it.", r.Name)
		}
	}
	if detach {
		a.read(ctx)
	}
	if o.Purge && a.Rollout != nil && a.failure() == nil { // until then it lists the regions for the next try
		if err := home.CancelRollout(ctx, a.name, true); err != nil {
			a.RolloutError = err.Error()
		} else {
			a.Rollout = nil
		}
	}
	return cmp.Or(a.printBriefly(), ctx.Err(), a.failure())
}
