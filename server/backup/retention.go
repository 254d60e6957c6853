package backup

import (
	"iter"
	"slices"
	"time"

	"github.com/kilonova-cloud/kilonova/internal/clock"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/internal/schedule"
)

const (
	day  = 24 * time.Hour
	week = 7 * day
	// keepFailures is how long a run that no later one replaces keeps its record and its chunks.
	keepFailures = week
)

// Expired returns the backups in a folder that are to be deleted at a time. It depends on its arguments alone.
//
// A backup expires only by the rule of the policy that has made it, and only in favour of a newer available one. So
// those that a user has asked for, and those of a deleted policy, never expire. Nor do those of KeptForLoss.
func Expired(rd state.Reader, k backups.Key, now time.Time) (all []*backups.Backup) {
	seen := map[string]bool{}
	for b := range backups.InFolder(rd, k) {
		if b.Unsuccessful() && now.Sub(b.CreatedAt.Time()) > keepFailures {
			all = append(all, b)
		}
		if p := backups.GetPolicy(rd, b.PolicyID); p != nil && !seen[p.ID] {
			seen[p.ID] = true
			all = append(all, expiredBy(rd, p, k, now)...)
		}
	}
	return all
}

// expiredBy is Expired for the backups of one policy.
func expiredBy(rd state.Reader, p *backups.Policy, k backups.Key, now time.Time) []*backups.Backup {
	zone, err := schedule.Location(p.TimeZone)
	if err != nil {
		return nil
	}
	var oldest time.Time
	of, exists := sourceOf(rd, k)
	switch {
	case !exists: // no newer backups displace those of a source that is gone, so they expire by age
		oldest = now.Add(-reach(p.Keep))
	case !covers(rd, p, of):
		return nil
	}
	own := slices.Collect(state.Where(backups.InFolder(rd, k), func(b *backups.Backup) bool {
		return b.Content != nil && b.Status != backups.Deleting && isMadeBy(b, p)
	}))
	kept := KeptForLoss(rd, k)
	return slices.DeleteFunc(surplus(own, p.Keep, zone, oldest, now), func(b *backups.Backup) bool {
		return kept[b.ID] != nil
	})
}

// isMadeBy reports whether a policy has made a backup. The id alone does not tell: a deleted policy of the same name
// had it too.
func isMadeBy(b *backups.Backup, p *backups.Policy) bool {
	younger := b.BegunAfter(p.CreateIndex)
	if b.Sequence == 0 {
		younger = b.CreateIndex > p.CreateIndex
	}
	inProject := b.Kind == backups.KindInstance && b.ProjectID == p.ProjectID && !b.AllProjects
	return b.PolicyID == p.ID && younger && (p.AllProjects || inProject)
}

// KeptForLoss returns the backups in a folder that do not expire because their instance has lost its disks: the last
// available one from before each loss that the owner has yet to acknowledge.
//
// No backup of blank disks can precede its loss. The record of the loss is written before the new guest runs, and
// an evacuation cancels a backup that is being made.
func KeptForLoss(rd state.Reader, k backups.Key) map[structs.InstanceBackupID]*instances.DiskLoss {
	kept := map[structs.InstanceBackupID]*instances.DiskLoss{}
	for loss := range instances.DiskLossesOf(rd, structs.InstanceID(k.SourceID)) {
		b := lastBefore(backups.InFolder(rd, k), loss)
		if b != nil && kept[b.ID] == nil {
			kept[b.ID] = loss
		}
	}
	return kept
}

// lastBefore returns the first available backup that has begun before a loss, or nil.
func lastBefore(all iter.Seq[*backups.Backup], loss *instances.DiskLoss) *backups.Backup {
	return newest(state.Where(all, func(b *backups.Backup) bool {
		if b.Sequence == 0 && loss.Index < loss.CreateIndex { // both are from before the upgrade to format 19
			return b.CreateIndex < loss.Index
		}
		return !b.BegunAfter(loss.Index)
	}))
}

// Misdated reports whether a backup has a date in the future.
func Misdated(b *backups.Backup, now time.Time) bool {
	return !b.CreatedAt.IsZero() && clock.Past(b.CreatedAt.Time(), now).IsZero()
}

// reach returns the time that a rule covers if all runs succeed. Each of the last backups counts as a day.
func reach(k backups.Keep) time.Duration {
	return max(time.Duration(k.Hourly)*time.Hour, time.Duration(max(k.Last, k.Daily))*day,
		time.Duration(k.Weekly)*week, time.Duration(k.Monthly)*31*day, time.Duration(k.Yearly)*366*day)
}

// surplus returns the backups that a rule does not keep, or that are from before oldest. all is sorted newest
// first, and none goes before there is a newer available one. A damaged or missing backup displaces no available
// one, but stays as long as it would if it were whole: a later run may send its chunks again. The same holds for a
// backup with a date in the future, whose period is not known.
func surplus(all []*backups.Backup, k backups.Keep, zone *time.Location,
	oldest, now time.Time) (rest []*backups.Backup) {
	isAvailable := func(b *backups.Backup) bool { return b.Status == backups.Available }
	newest := slices.IndexFunc(all, isAvailable)
	if newest < 0 {
		return nil
	}
	available := slices.DeleteFunc(slices.Clone(all), func(b *backups.Backup) bool {
		return !isAvailable(b) || Misdated(b, now)
	})
	kept := slices.Concat(keptOf(available, k, zone), keptOf(all, k, zone))
	for _, b := range all[newest+1:] {
		if !slices.Contains(kept, b) || b.CreatedAt.Time().Before(oldest) {
			rest = append(rest, b)
		}
	}
	return rest
}

// keptOf returns the newest backup of each period that a rule counts. all is sorted newest first.
func keptOf(all []*backups.Backup, k backups.Keep, zone *time.Location) (kept []*backups.Backup) {
	byLayout := func(layout string) func(time.Time) any { return func(t time.Time) any { return t.Format(layout) } }
	isoWeek := func(t time.Time) any {
		year, number := t.ISOWeek()
		return [2]int{year, number}
	}
	for _, rule := range []struct {
		count  int
		period func(time.Time) any
	}{
		{k.Last, byLayout(time.RFC3339Nano)},
		{k.Hourly, byLayout("2006-01-02 15 -0700")},
		{k.Daily, byLayout(time.DateOnly)},
		{k.Weekly, isoWeek},
		{k.Monthly, byLayout("2006-01")},
		{k.Yearly, byLayout("2006")},
	} {
		periods := map[any]bool{}
		for _, b := range all {
			period := rule.period(b.CreatedAt.Time().In(zone))
			if len(periods) < rule.count && !periods[period] {
				periods[period] = true
				kept = append(kept, b)
			}
		}
	}
	return kept
}
