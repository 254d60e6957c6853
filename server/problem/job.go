package problem

import (
	"fmt"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// pastFailureTime is how long a reverted deployment and a failed rollout count. Their job may need no further change,
// so nothing else would end these problems.
const pastFailureTime = 24 * time.Hour

// ofJob returns a problem whose next command is `kilonova job VERB JOB [SLOT]`.
func ofJob(kind *Kind, k jobs.Key, verb string, since structs.Time, what string, slot ...string) problem {
	args := append([]string{string(k.ProjectID), k.Job}, slot...)
	return problem{key: key{kind, k.ProjectID, k.Job}, what: what, since: since,
		next: command("job "+verb, args[1:]...), nextOutside: command("job "+verb+" -project", args...)}
}

func ofSlots(rd state.Reader, _ structs.Time) (all []problem) {
	troubled := map[jobs.Key][]*jobs.Slot{}
	for s := range jobs.TroubledSlots(rd) {
		// A new slot may wait for its group while a deployment goes on.
		if s.State != jobs.SlotPending || s.Repairs > 0 || !jobs.CurrentDeployment(rd, jobs.Get(rd, s.Key)).Active() {
			troubled[s.Key] = append(troubled[s.Key], s)
		}
	}
	for k, slots := range troubled {
		kind, example := jobDegraded, slots[0]
		what := fmt.Sprintf("Job %s has trouble with %s", k.Job, counted(len(slots), "slot"))
		if s := slotOfDownGroup(rd, jobs.Get(rd, k), slots); s != nil {
			kind, example = jobDown, s
			what = fmt.Sprintf("Job %s has no available slot in group %s", k.Job, s.Group)
		}
		what += fmt.Sprintf("; %s is %s", example.Name(), example.State)
		all = append(all, ofJob(kind, k, "status", 0, because(what, example.Reason)))
	}
	return all
}

// slotOfDownGroup returns the first of some slots whose group should serve and does not, or nil.
func slotOfDownGroup(rd state.Reader, j *jobs.Job, slots []*jobs.Slot) *jobs.Slot {
	seen := map[string]bool{}
	for _, s := range slots {
		wanted := s.Run == 0 && j.Goal == jobs.Running && j.Count(s.Group).Slots > 0
		if wanted && !seen[s.Group] && !serves(rd, j.Key, s.Group) {
			return s
		}
		seen[s.Group] = true
	}
	return nil
}

func serves(rd state.Reader, k jobs.Key, group string) bool {
	for s := range jobs.GroupSlots(rd, k, 0, group) {
		// The guest of a locked instance is held, and runs on.
		if s.State == jobs.SlotAvailable || (s.State == jobs.SlotHeld && s.Guest != jobs.GuestOff) {
			return true
		}
	}
	return false
}

func ofDeployments(rd state.Reader, now structs.Time) (all []problem) {
	for d := range jobs.HaltedDeployments(rd) {
		j := jobs.Get(rd, d.Key)
		if j.Goal != jobs.Running {
			continue
		}
		what := fmt.Sprintf("The deployment of version %d of job %s", d.Version, d.Job)
		reverted := d.Version+1 == j.Version && jobs.CurrentDeployment(rd, j).Reverts
		switch {
		case d.Active():
			what += " is " + string(d.Status)
			all = append(all, ofJob(deploymentWaiting, d.Key, "status", 0, because(what, d.Reason)))
		case d.Version == j.Version || (reverted && now.Sub(d.EndedAt) < pastFailureTime):
			what += " has failed"
			logs := fmt.Sprint("logs -version ", d.Version)
			all = append(all, ofJob(deploymentFailed, d.Key, logs, d.EndedAt, because(what, d.Reason)))
		}
	}
	return all
}

func ofRollouts(rd state.Reader, now structs.Time) (all []problem) {
	for r := range jobs.FailedRollouts(rd) {
		if now.Sub(r.UpdatedAt) < pastFailureTime {
			what := because("The rollout of job "+r.Job+" to its regions has failed", r.Reason)
			all = append(all, ofJob(rolloutFailed, r.Key, "status", r.UpdatedAt, what))
		}
	}
	return all
}

// ofRuns reports a job until a run that has begun after its last failed one is complete.
func ofRuns(rd state.Reader, _ structs.Time) (all []problem) {
	suspects := map[jobs.Key]bool{}
	for run := range jobs.FailedRuns(rd) {
		suspects[run.Key] = true
	}
	for k := range suspects {
		var failed []*jobs.Run
		for run := range jobs.Runs(rd, k) {
			switch run.Status {
			case jobs.RunFailed:
				failed = append(failed, run)
			case jobs.RunComplete:
				failed = nil
			}
		}
		if len(failed) == 0 || jobs.Get(rd, k).Goal != jobs.Running {
			continue
		}
		all = append(all, ofRun(rd, failed[len(failed)-1], failed[0].EndedAt))
	}
	return all
}

// ofRun names a failed slot in the next command, which otherwise prints the logs of the newest run.
func ofRun(rd state.Reader, run *jobs.Run, since structs.Time) problem {
	what := fmt.Sprintf("Run %d of job %s has failed", run.Number, run.Job)
	for s := range jobs.RunSlots(rd, run) {
		if s.State == jobs.SlotFailed {
			return ofJob(runFailed, run.Key, "logs", since, because(what, s.Reason), s.Name())
		}
	}
	return ofJob(runFailed, run.Key, "logs", since, what)
}
