package backup

import (
	"cmp"
	"iter"
	"time"

	"github.com/kilonova-cloud/kilonova/internal/clock"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
	"github.com/kilonova-cloud/kilonova/server/internal/schedule"
)

// Standing says how well a policy covers one source. A date in the future counts for nothing in it.
type Standing struct {
	Source
	// Last is the policy's newest available backup of the source, and Run its newest record with any status
	// but deleting. Each may be nil.
	Last, Run *backups.Backup
	// Due is set from a time of the schedule, or a user's request, until there is a backup that began after it.
	Due bool
	// Pending is Due until a run has failed.
	Pending bool
	// Overdue is Due after a failure, after a further time of the schedule, or after a day.
	Overdue bool
	// Obstacle says why a source that would be due cannot be backed up. Due is then false.
	Obstacle string
	// Since is the time from which the source's changes are in no backup of the policy. It is zero if a wrong clock
	// has dated the source.
	Since time.Time

	// unasked is set if a user has asked for a run since Run began.
	unasked bool
}

// past returns a stored time, or the zero time if it is in the future.
func past(stored structs.Time, now time.Time) time.Time { return clock.Past(stored.Time(), now) }

// Standings iterates over the sources that a policy selects.
func Standings(rd state.Reader, p *backups.Policy, now time.Time) iter.Seq[Standing] {
	t := timetable{policy: p, now: now}
	if s, err := schedule.Parse(p.Cron, p.TimeZone); err == nil {
		t.latest = s.Latest(past(p.CreatedAt, now), now)
		if !t.latest.IsZero() {
			t.previous = s.Latest(past(p.CreatedAt, now), t.latest.Add(-time.Second))
		}
	}
	return func(yield func(Standing) bool) {
		for of := range sourcesOf(rd, p) {
			if !yield(t.standingOf(rd, of)) {
				return
			}
		}
	}
}

// timetable has the last two times of a policy's schedule. Each may be zero.
type timetable struct {
	policy                *backups.Policy
	now, latest, previous time.Time
}

// precedesRequest reports whether something was made before the last request for a run. The log decides that, except
// for requests from before fsm.FormatKeeping, which have only a time.
func (t *timetable) precedesRequest(isAfter func(index uint64) bool, at structs.Time) bool {
	if t.policy.AskedIndex > 0 {
		return !isAfter(t.policy.AskedIndex)
	}
	return past(at, t.now).Before(past(t.policy.AskedAt, t.now))
}

// lacksRequested reports whether a user has asked for a backup of a source since b began. b may be nil.
func (t *timetable) lacksRequested(of Source, b *backups.Backup) bool {
	isAfter := func(index uint64) bool { return of.createIndex > index }
	return t.precedesRequest(isAfter, of.createdAt) && (b == nil || t.precedesRequest(b.BegunAfter, b.CreatedAt))
}

func (t *timetable) standingOf(rd state.Reader, of Source) Standing {
	// The cloud begins just before its policy.
	st := Standing{Source: of, Since: past(cmp.Or(of.createdAt, t.policy.CreatedAt-1), t.now)}
	for b := range backups.OfSource(rd, of.ID) {
		if b.PolicyID != t.policy.ID || b.Status == backups.Deleting {
			continue
		}
		st.Run = cmp.Or(st.Run, b)
		if b.Status != backups.Available {
			continue
		}
		st.Last = cmp.Or(st.Last, b)
		if !Misdated(b, t.now) {
			st.Since = b.CreatedAt.Time()
			break
		}
	}
	scheduled, requested := st.Since.Before(t.latest), t.lacksRequested(of, st.Last)
	if !scheduled && !requested {
		return st
	}
	if err := t.obstacle(rd, of); err != nil {
		st.Obstacle = err.Error()
		return st
	}
	st.Due, st.unasked = true, t.lacksRequested(of, st.Run)
	failed := st.Run != nil && st.Run.Status != backups.Available && st.Run.Status != backups.Creating &&
		st.Run.Status != backups.Cancelled
	st.Pending = !failed || st.unasked || past(st.Run.CreatedAt, t.now).Before(t.latest)

	lateForSchedule := scheduled && (st.Since.Before(t.previous) || t.now.Sub(t.latest) > day)
	lateForRequest := requested && t.now.Sub(t.policy.AskedAt.Time()) > day
	// The backups of its instance may have had a volume until a moment ago.
	justFreed := t.now.Sub(past(of.freedAt, t.now)) <= day
	st.Overdue = failed || ((lateForSchedule || lateForRequest) && !justFreed)
	return st
}

// obstacle returns why no run could back up a source, however often it were repeated.
func (t *timetable) obstacle(rd state.Reader, of Source) error {
	if of.busy {
		return nil
	}
	if of.Kind == backups.KindInstance {
		if err := commands.CheckBackup(rd, instances.GetInstance(rd, structs.InstanceID(of.ID))); err != nil {
			return err
		}
	}
	return checkSize(rd, &backups.Backup{Key: backups.Key{Kind: of.Kind, SourceID: of.ID}, PolicyID: t.policy.ID})
}
