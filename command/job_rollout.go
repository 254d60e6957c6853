package command

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/command/jobfile"
)

// rolloutPlan is the result of job plan for a job with a block multiregion.
type rolloutPlan struct {
	CheckIndex string       `json:"check_index"` // those of all regions with commas; "" for a part of them
	Changed    bool         `json:"changed"`
	Fits       bool         `json:"fits"`
	Regions    []regionPlan `json:"regions"`
}

type regionPlan struct {
	Name string      `json:"name"`
	Plan api.JobPlan `json:"plan"`
}

// planRegions plans in all regions of a file, or in that of -region.
func (c *jobPlan) planRegions(ctx context.Context, s *session, client *api.Client, f *jobfile.File) error {
	specs := f.Rollout.Regions
	plans, errs := make([]*api.JobPlan, len(specs)), make([]error, len(specs))
	// With -region, the images come from the region that `job run` without that flag would choose.
	from := client.Region()
	if s.general.region != "" {
		own, err := s.defaultRegion(ctx, client)
		if from = own; err != nil {
			return err
		}
	}
	var wg sync.WaitGroup
	for i, r := range specs {
		if s.general.region == "" || s.general.region == r.Name {
			plans[i] = &api.JobPlan{}
			r.Job.Name = f.Spec.Name
			wg.Go(func() { *plans[i], errs[i] = client.In(r.Name).PlanJobWithCopies(ctx, &r.Job, from) })
		}
	}
	wg.Wait()
	all := rolloutPlan{Fits: true}
	var indexes []string
	for i, p := range plans {
		if invalid, ok := errors.AsType[*api.InvalidError](errs[i]); ok {
			errs[i] = f.Explain(f.InRegion(i, invalid.Problems))
			_ = s.mistakes(errs[i])
		} else if errs[i] != nil {
			s.notef("region %s: %s", specs[i].Name, printable(errs[i].Error()))
		} else if p != nil {
			all.Regions, indexes = append(all.Regions, regionPlan{specs[i].Name, *p}), append(indexes, p.CheckIndex)
			all.Changed, all.Fits = all.Changed || p.Changed, all.Fits && p.Fits
		}
	}
	switch {
	case errors.Join(errs...) != nil:
		return exitError(ExitFailed)
	case all.Regions == nil:
		return fmt.Errorf("the job has no region %q", s.general.region)
	case len(indexes) == len(specs):
		all.CheckIndex = strings.Join(indexes, ",")
	}
	switch err := s.print(all, all.write); {
	case err != nil:
		return err
	case !all.Fits:
		return exitError(ExitFailed)
	case all.Changed && c.exitCode:
		return exitError(ExitWaiting)
	}
	return nil
}

// defaultRegion returns the region that commands use without -region.
func (s *session) defaultRegion(ctx context.Context, client *api.Client) (string, error) {
	o := s.general.options()
	o.Region = ""
	if name := o.NamedRegion(); name != "" {
		return name, nil
	}
	own, err := client.In("").LocalRegion(ctx)
	return own.Name, err
}

func (p rolloutPlan) write(w io.Writer) {
	for _, r := range p.Regions {
		_, _ = fmt.Fprintf(w, "Region %s\n", r.Name)
		writeJobPlan(w, &r.Plan)
		_, _ = fmt.Fprintln(w)
	}
	if p.CheckIndex != "" {
		_, _ = fmt.Fprintf(w, "Check index of all regions: %s\n", p.CheckIndex)
	}
}

// runRegions begins the rollout of a file.
func (c *jobRun) runRegions(ctx context.Context, s *session, f *jobfile.File) error {
	specs, indexes := f.Rollout.Regions, strings.Split(c.checkIndex, ",")
	if c.checkIndex == "0" {
		indexes = slices.Repeat(indexes, len(specs))
	}
	if c.checkIndex != "" && len(indexes) != len(specs) {
		return usagef("the check index has %s (want that of all %d regions from `kilonova job plan`, or 0)",
			count(len(indexes), "part"), len(specs))
	}
	for i := 0; i < len(specs) && c.checkIndex != ""; i++ {
		specs[i].CheckIndex = indexes[i]
	}
	if c.output {
		s.output.json = s.output.parsed == nil
		return s.print(f.Rollout, nil)
	}
	client, err := s.jobClient(ctx, f.Spec.Name)
	if err != nil {
		return err
	}
	rollout, err := client.RunRollout(ctx, f.Rollout)
	if err != nil {
		return s.refusal(f, err)
	}
	all := &regionalJobs{session: s, client: client, name: rollout.Job, home: rollout.Region}
	all.setRollout(&rollout)
	if c.follower.detach {
		return all.printBriefly()
	}
	return all.follow(ctx)
}

// follow waits until the rollout has ended or waits for the user, and prints the jobs.
func (a *regionalJobs) follow(ctx context.Context) error {
	progress, id, shown := startProgress(a.Err, a.Terminal), a.Rollout.ID, map[string]string{}
	var waiting []string
	err := pollNative(ctx, func() (bool, error) {
		r, err := a.client.In(a.home).Rollout(ctx, a.name)
		if err != nil || r.ID != id {
			return true, err
		}
		a.Rollout = &r
		for _, region := range r.Regions {
			text := region.Status + pick(region.Reason == "", "", ": "+printable(region.Reason))
			if shown[region.Name] != text && text != "planning" {
				progress.Note("%s  %s", region.Name, text)
			}
			shown[region.Name] = text
		}
		progress.Say("%s: %s", a.name, r.Status)
		waiting = a.waitsFor(ctx)
		return !r.Active() || waiting != nil, nil
	})
	if err != nil {
		progress.Note("The rollout goes on. `kilonova job status %s` shows its state.", a.name)
	}
	if progress.Stop(); err != nil {
		return err
	}
	a.read(ctx)
	if err := a.printBriefly(); err != nil {
		return err
	}
	switch r := a.Rollout; {
	case waiting != nil:
		a.notef("%s", strings.Join(slices.Compact(waiting), "\n"))
		return exitError(ExitWaiting)
	case r.Active():
		return errors.New("another `kilonova job run` has replaced the rollout")
	case r.Status != "successful":
		return fmt.Errorf("the rollout %s: %s", pick(r.Status == "failed", "has failed", "was cancelled"),
			printable(r.Reason))
	}
	return nil
}

// waitsFor returns what the user must do if no region can go on. It asks the regions, because the rollout learns of
// a promotion later.
func (a *regionalJobs) waitsFor(ctx context.Context) (notes []string) {
	if !a.Rollout.Active() ||
		slices.ContainsFunc(a.Rollout.Regions, func(r api.RolloutRegion) bool { return r.Status == "deploying" }) {
		return nil
	}
	for _, r := range a.Rollout.Regions {
		if r.Status != "waiting" {
			continue
		}
		switch j, err := a.client.In(r.Name).Job(ctx, a.name); {
		case err != nil || j.Version != r.Version || !deploys(&j, "waiting", "paused"):
			return nil
		case deploys(&j, "paused"):
			notes = append(notes, fmt.Sprintf("Waiting for: kilonova job resume -region %s %s", r.Name, a.name))
		case j.Deployment.Canaries != nil:
			notes = append(notes, "Waiting for: kilonova job promote "+a.name)
		default:
			notes = append(notes, fmt.Sprintf("Waiting in %s, because %s", r.Name, printable(j.Deployment.Reason)))
		}
	}
	return notes
}
