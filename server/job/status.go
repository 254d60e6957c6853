package job

import (
	"cmp"
	"strings"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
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

// DNSName returns the name of a group of a service on its first network, or "".
func DNSName(rd state.Reader, j *jobs.Job, v *jobs.Version, g *jobs.Group) string {
	if v.Batch || j.ExternalPorts || len(g.Networks) == 0 {
		return ""
	}
	domain := strings.TrimSuffix(networks.GetNetwork(rd, g.Networks[0].ID).Domain(), ".")
	return g.Name + "." + j.Job + ".job." + cmp.Or(domain, networks.DefaultDomain)
}
