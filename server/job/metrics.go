package job

import (
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/gauges"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
)

var (
	metricJobs = gauges.New("jobs", "Jobs by goal.", "goal")
	// The label for a job is "name", because Prometheus sets "job" itself.
	metricSlots      = gauges.New("job_slots", "Slots of a job by state.", "project", "name", "state")
	metricWanted     = gauges.New("job_slots_wanted", "Slots that a running service is to have.", "project", "name")
	metricDeployment = gauges.New("job_deployment", "1 for the status of a job's last deployment.", "project",
		"name", "status")
	metricRollout = gauges.New("job_rollout", "1 for the status of a job's last rollout to regions.", "project",
		"name", "status")
)

// Metrics is a gauges.Collector for all jobs.
func (s *Service) Metrics(set gauges.Set) {
	rd := s.core.Stale()
	goals := map[jobs.Goal]int{jobs.Running: 0, jobs.Stopped: 0, jobs.Purged: 0}
	for j := range jobs.All(rd) {
		goals[j.Goal]++
		jobMetrics(rd, j, set)
	}
	for goal, n := range goals {
		set(metricJobs, float64(n), string(goal))
	}
}

func jobMetrics(rd state.Reader, j *jobs.Job, set gauges.Set) {
	project := string(j.ProjectID)
	states := map[jobs.SlotState]int{jobs.SlotAvailable: 0}
	for slot := range jobs.Slots(rd, j.Key) {
		states[slot.State]++
	}
	for st, n := range states {
		set(metricSlots, float64(n), project, j.Job, string(st))
	}
	if j.Goal == jobs.Running {
		wanted := 0
		for _, c := range j.Counts {
			wanted += c.Slots
		}
		set(metricWanted, float64(wanted), project, j.Job)
	}
	if d := jobs.CurrentDeployment(rd, j); d != nil {
		status := string(d.Status)
		if d.Reverts && d.Status == jobs.DeploymentSuccessful { // a scrape rarely meets the failed one before it
			status = "reverted"
		}
		set(metricDeployment, 1, project, j.Job, status)
	}
	if r := jobs.GetRollout(rd, j.Key); r != nil {
		set(metricRollout, 1, project, j.Job, string(r.Stage))
	}
}
