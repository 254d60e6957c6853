package job

import (
	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
)

// Status sums up the slots of a job, as one of the statuses of api.Job.
func Status(rd state.Reader, j *jobs.Job) string {
	d := jobs.CurrentDeployment(rd, j)
	var changing, troubled, works, waits bool
	due := d != nil && d.Status == jobs.DeploymentRunning
	for s := range jobs.Slots(rd, j.Key) {
		switch s.State {
		case jobs.SlotStopped, jobs.SlotComplete, jobs.SlotFailed:
		case jobs.SlotAvailable:
			works, troubled = true, troubled || s.Reason != ""
			awaitsUpdate := s.Wish == jobs.WishCorrection && s.Version != j.Version
			due = due || (s.Wish != jobs.NoWish && !awaitsUpdate) || s.Task != jobs.NoTask
		case jobs.SlotPending:
			changing, waits = changing || s.Reason == "" && s.Run == 0, true
		case jobs.SlotStarting, jobs.SlotChanging:
			changing = true
		default:
			troubled = true
		}
	}
	switch {
	case d == nil && j.Goal == jobs.Running && (changing || works || waits && !troubled):
		return api.JobRunning
	case changing || due && !troubled:
		return api.JobChanging
	case troubled || waits && !d.Active():
		return api.JobDegraded
	case j.Goal != jobs.Running:
		return api.JobStopped
	case d == nil:
		return api.JobIdle
	}
	return api.JobAvailable
}
