package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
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
	// leaders are the regions that have a rollout of the job, also an older one.
	leaders []string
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
	// Removed is set for a region that has left the federation. Commands skip it.
	Removed bool         `json:"removed,omitempty"`
	rollout *api.Rollout // the newest one that the region has received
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
	search := *a
	search.add(a.home)
	search.setRollout(r)
	var marked []string
	if j != nil && j.Rollout != nil {
		marked = j.Rollout.Regions
	}
	search.add(marked...)
	search.readRollouts(ctx)
	a.chooseRollout(&search)
	a.add(marked...)
	for i, region := range a.Regions {
		if a.Regions[i] = cmp.Or(search.region(region.Name), region); a.Regions[i].Removed {
			s.notef("Region %s is not in the federation, and is skipped.", printable(region.Name))
		}
	}
	return a, nil
}

// readRollouts reads the job and the rollout of each region, and of those that the marks of the jobs name. Any of them
// can lead a rollout that has not reached the others.
func (a *regionalJobs) readRollouts(ctx context.Context) {
	for asked := 0; asked < len(a.Regions); {
		round := *a
		round.Regions, asked = a.Regions[asked:], len(a.Regions)
		round.read(ctx)
		round.each(func(c *api.Client, r *regionalJob) (err error) {
			r.rollout, err = found(c.Rollout(ctx, a.name))
			return err
		})
		for _, r := range round.Regions {
			if r.Job != nil && r.Job.Rollout != nil {
				a.add(r.Job.Rollout.Region)
			}
		}
	}
}

// chooseRollout takes the newest rollout that a search has found, and prefers one that has not ended. It takes none
// if a job has a later mark of a region that does not answer.
func (a *regionalJobs) chooseRollout(search *regionalJobs) {
	var newest *api.Rollout
	for _, region := range search.Regions {
		r := region.rollout
		if r == nil {
			continue
		}
		a.leaders = append(a.leaders, region.Name)
		if newest == nil || pick(r.Active() == newest.Active(), r.CreatedAt.After(newest.CreatedAt.Time), r.Active()) {
			newest, a.home = r, region.Name
		}
	}
	for _, r := range search.Regions {
		if r.Job == nil || r.Job.Rollout == nil || newest.Active() ||
			newest != nil && newest.CreatedAt.After(r.Job.UpdatedAt.Time) {
			continue
		}
		if leader := search.region(r.Job.Rollout.Region); leader.Error != "" || leader.Removed {
			newest, a.home, a.RolloutError = nil, leader.Name, leader.Error
		}
	}
	a.setRollout(newest)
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

// region returns nil for a name that was not added.
func (a *regionalJobs) region(name string) *regionalJob {
	if i := slices.IndexFunc(a.Regions, func(r *regionalJob) bool { return r.Name == name }); i >= 0 {
		return a.Regions[i]
	}
	return nil
}

func (a *regionalJobs) add(names ...string) {
	for _, name := range names {
		if a.region(name) == nil {
			a.Regions = append(a.Regions, &regionalJob{Name: name})
		}
	}
}

// each calls f for all regions at once, except those that have failed before or were removed.
func (a *regionalJobs) each(f func(*api.Client, *regionalJob) error) {
	var wg sync.WaitGroup
	for _, r := range a.Regions {
		if r.Error == "" && !r.Removed {
			wg.Go(func() {
				err := f(a.client.In(r.Name), r)
				refused, _ := errors.AsType[*api.Error](err)
				r.Removed = api.IsStatus(err, http.StatusBadRequest) &&
					strings.HasPrefix(refused.Message, "unknown region")
				if err != nil && !r.Removed {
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

// rolloutStatus returns the status of the rollout, with a warning if it may not be the newest.
func (a *regionalJobs) rolloutStatus() string {
	for _, r := range a.Regions {
		if r.Error != "" && r.rollout == nil && r.Job == nil && !a.Rollout.Active() {
			return fmt.Sprintf("%s (region %s may have a newer one)", a.Rollout.Status, printable(r.Name))
		}
	}
	return a.Rollout.Status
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
			_, _ = fmt.Fprintf(w, "%s  rollout %s\n", a.name, a.rolloutStatus())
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
		details(w, [][2]string{{"Rollout", a.rolloutStatus() + pick(r.Reason == "", "", ": "+r.Reason)},
			{"Led by", r.Region}, {"Changed", moment(r.UpdatedAt.Time)}})
		rows := [][]string{{"Region", "Rollout", "Version", "Reason"}}
		for _, region := range r.Regions {
			rows = append(rows, []string{region.Name, region.Status, number(int(region.Version)), region.Reason})
		}
		_, _ = fmt.Fprintln(w)
		table(w, rows)
	}
	for _, r := range a.Regions {
		_, _ = fmt.Fprintf(w, "\nRegion %s%s\n", printable(r.Name), pick(r.Error != "", ": unknown",
			pick(r.Removed, ": removed", pick(r.Job == nil, ": no job", ""))))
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
	if o.Purge && a.failure() == nil { // until then the rollout lists the regions for the next try
		a.purgeRollouts(ctx)
	}
	if o.Purge && a.failure() == nil && !slices.ContainsFunc(a.Regions, a.belongs) {
		a.notef("The job %s is gone.", a.name)
	}
	return cmp.Or(a.printBriefly(), ctx.Err(), a.failure())
}

// purgeRollouts also removes the older rollouts, which would otherwise take the place of the newest.
func (a *regionalJobs) purgeRollouts(ctx context.Context) {
	for _, name := range a.leaders {
		if err := a.client.In(name).CancelRollout(ctx, a.name, true); err != nil {
			a.home, a.RolloutError = name, err.Error()
			return
		}
	}
	a.Rollout = nil
}
