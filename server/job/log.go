package job

import (
	"github.com/hashicorp/go-hclog"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
)

// logStep logs what an operator may look for: a slot that is in trouble, its repairs, and the loss of its disks.
func (k *keeper) logStep(st *step, status jobs.Status) {
	slot := st.slot
	log := func(level hclog.Level, event string, fields ...any) {
		k.logger.Log(level, event, append([]any{"project_id", slot.ProjectID, "job", slot.Job, "slot", slot.Name(),
			"instance_id", slot.InstanceID}, fields...)...)
	}
	if st.logErr != nil {
		log(hclog.Warn, "log of a batch job not kept", "error", st.logErr)
	}
	switch {
	case st.err == nil && st.action == remove && slot.Task == jobs.TaskReplace:
		log(hclog.Info, "replacing the instance of a job", "version", slot.Version)
	case st.err == nil && st.action == rebuild:
		log(hclog.Info, "rebuilding the instance of a job", "version", slot.Version)
	case status.Repairs > slot.Repairs:
		log(hclog.Info, "repairing the slot of a job", "attempt", status.Repairs, "reason", slot.Reason)
	case status.End == jobs.SlotFailed && slot.End == "":
		log(hclog.Warn, "slot of a batch job failed", "reason", status.Failure)
	case status.Reason != "" && status.Reason != slot.Reason && !isUnderway(status.State):
		log(hclog.Warn, "slot of a job needs attention", "state", status.State, "reason", status.Reason)
	}
}

// logDeployment logs the status of a deployment if it differs from the one before.
func (k *keeper) logDeployment(before *jobs.Deployment) {
	d := jobs.GetDeployment(k.lead.Stale(), before.Key, before.Version)
	if d == nil || d.Status == before.Status {
		return
	}
	level := hclog.Info
	if d.Status == jobs.DeploymentFailed {
		level = hclog.Warn
	}
	k.logger.Log(level, "deployment of a job changed", "project_id", d.ProjectID, "job", d.Job, "version", d.Version,
		"status", d.Status, "reason", d.Reason)
}
