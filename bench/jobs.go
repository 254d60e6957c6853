package main

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"time"

	"github.com/kilonova-cloud/kilonova/api"
)

const (
	settledJobs = 100
	settledFor  = 45 * time.Second // longer than the longest pause of a job
)

// compareJobs prints the time of a job as ratios. Each measurement has a new agent with one project.
func compareJobs(ctx context.Context, o options) error {
	describeMachine(os.Stdout)
	fmt.Printf("%s; jobs of %d and %d instances\n", o.setup, o.n, 10*o.n)
	o.perProject = o.n
	var ratios [3][]float64
	for range o.rounds {
		c, err := measure(ctx, o)
		if err != nil {
			return err
		}
		creates := float64(o.n) / c.perSecond
		plan, small, err := measureJob(ctx, o, o.n)
		if err != nil {
			return err
		}
		_, large, err := measureJob(ctx, o, 10*o.n)
		if err != nil {
			return err
		}
		fmt.Printf("creates %.2fs, plan %.2fs, job %.2fs, large job %.2fs\n", creates, plan, small, large)
		for i, ratio := range []float64{small / creates, large / small, plan / small} {
			ratios[i] = append(ratios[i], ratio)
		}
	}
	for i, what := range []string{"job against creates", "large job against job", "plan against job"} {
		slices.Sort(ratios[i])
		fmt.Printf("%s: median ratio %.2f, from %.2f to %.2f\n", what, ratios[i][o.rounds/2], ratios[i][0],
			ratios[i][o.rounds-1])
	}
	return watchSettledJobs(ctx, o)
}

// measureJob returns the seconds that the plan of a job takes, and the job until all slots are available.
func measureJob(ctx context.Context, o options, count int) (plan, run float64, err error) {
	a, l, err := prepare(ctx, o, io.Discard)
	if err != nil {
		return 0, 0, err
	}
	defer a.stop()
	var planned api.JobPlan
	start, spec := time.Now(), l.jobSpec("load", count)
	if _, err := l.doAs(ctx, l.tenants[0].token, "PUT", "/v1/jobs/load/plan", spec, &planned,
		http.StatusOK); err != nil {
		return 0, 0, err
	}
	if plan = time.Since(start).Seconds(); !planned.Fits {
		return 0, 0, fmt.Errorf("the job does not fit (want more -hosts): %+v", planned.Groups)
	}
	if l.profiles != "" {
		go func() { _ = l.profile(ctx, "cpu", fmt.Sprint("?seconds=", 1+count/700)) }()
	}
	start = time.Now()
	err = l.runJob(ctx, spec)
	return plan, time.Since(start).Seconds(), a.checked(err)
}

// jobSpec returns a job with the instances of createRequest.
func (l *load) jobSpec(name string, count int) *api.JobSpec {
	g := api.GroupSpec{Name: "g", Count: &count, Flavor: "1", Image: l.image,
		Update: &api.UpdateSpec{MinHealthyTime: "0s"}}
	if l.port {
		g.Networks = []api.NetworkSpec{{Name: l.tenants[0].network}}
	}
	if l.volume {
		g.Volumes = []api.VolumeSpec{{Name: "data", Size: 1}}
	}
	return &api.JobSpec{Name: name, Groups: []api.GroupSpec{g}}
}

// runJob submits a job, and waits until it is available.
func (l *load) runJob(ctx context.Context, spec *api.JobSpec) error {
	var j api.Job
	start, path, token := time.Now(), "/v1/jobs/"+spec.Name, l.tenants[0].token
	_, err := l.doAs(ctx, token, "PUT", path, spec, &j, http.StatusOK)
	for err == nil && j.Status != api.JobAvailable {
		if j.Status != api.JobChanging || time.Since(start) > l.timeout {
			return fmt.Errorf("job %s is %s after %v: %v", j.Name, j.Status, time.Since(start), j.Slots)
		}
		if err = sleep(ctx, max(lookEvery, time.Since(start)/50)); err == nil {
			j.Slots = nil
			_, err = l.doAs(ctx, token, "GET", path, nil, &j, http.StatusOK)
		}
	}
	return err
}

// watchSettledJobs prints how many log entries an agent with settled jobs writes.
func watchSettledJobs(ctx context.Context, o options) error {
	a, l, err := prepare(ctx, o, io.Discard)
	if err != nil {
		return err
	}
	defer a.stop()
	_, _, err = each(settledJobs, l.clients, func(i int) error {
		return l.runJob(ctx, l.jobSpec(fmt.Sprint("j", i), 2))
	})
	var seen [2]api.Job
	for i, wait := range []time.Duration{settledFor / 3, settledFor} { // hosts first report the size of new volumes
		if err == nil {
			err = sleep(ctx, wait)
		}
		if err == nil {
			_, err = l.doAs(ctx, l.tenants[0].token, "GET", "/v1/jobs/j0", nil, &seen[i], http.StatusOK)
		}
	}
	if err == nil {
		fmt.Printf("log entries in %v with %d settled jobs: %d\n", settledFor, settledJobs, seen[1].Index-seen[0].Index)
	}
	return a.checked(err)
}
