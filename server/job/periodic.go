package job

import (
	"time"

	"github.com/kilonova-cloud/kilonova/internal/clock"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/internal/schedule"
)

// NextLaunch returns the time of the next periodic run of a job, or the zero time.
func NextLaunch(j *jobs.Job, v *jobs.Version, now time.Time) time.Time {
	if v.Periodic == nil || j.Goal != jobs.Running {
		return time.Time{}
	}
	s, err := schedule.Parse(v.Periodic.Cron, v.Periodic.TimeZone)
	if err != nil {
		return time.Time{}
	}
	return s.Next(now).UTC()
}

// launch returns the periodic run that is due, or nil. That is only the latest of those that were missed.
// A skipped launch leaves no record: the runs show that one was open at its time.
func (v *view) launch() *jobs.Run {
	next := NextLaunch(v.job, v.version, v.wall)
	if next.IsZero() {
		return nil
	}
	v.wakeIn(min(next.Sub(v.wall), time.Minute)) // the wall clock may be set
	s, _ := schedule.Parse(v.version.Periodic.Cron, v.version.Periodic.TimeZone)
	due := structs.TimeOf(s.Latest(v.launchedUntil(), v.wall))
	if due.IsZero() {
		return nil
	}
	open := 0
	for run := range jobs.Runs(v.rd, v.job.Key) {
		ended := structs.TimeOf(clock.Past(run.EndedAt.Time(), v.wall))
		if run.EndedAt.IsZero() || (run.CreatedAt <= due && due < ended) {
			open++
		}
	}
	if open > 0 && !v.version.Periodic.Overlap || open >= jobs.MaxOpenRuns {
		return nil
	}
	run := &jobs.Run{Key: v.job.Key, Version: v.version.Number, ScheduledAt: due, CreatedAt: structs.TimeOf(v.wall)}
	if v.version.Parameters != nil {
		run.Parameters = v.version.Parameters.Defaults
	}
	return run
}

// launchedUntil returns the time up to which no periodic run is due. Times that a wrong clock has put in the
// future do not count. The earlier runs then show which launches were made.
func (v *view) launchedUntil() time.Time {
	times := []structs.Time{v.job.CreatedAt, v.job.UpdatedAt, v.job.LastLaunch}
	for run := range jobs.Runs(v.rd, v.job.Key) {
		times = append(times, run.ScheduledAt)
	}
	var until structs.Time
	for _, at := range times {
		until = max(until, structs.TimeOf(clock.Past(at.Time(), v.wall)))
	}
	return until.Time()
}
