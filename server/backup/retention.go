package backup

import (
	"maps"
	"slices"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/server/internal/schedule"
)

const (
	day  = 24 * time.Hour
	week = 7 * day
	// keepFailures is how long a run that no later one replaces keeps its record and its chunks.
	keepFailures = week
)

// expired returns the backups in a folder that are to be deleted. Those that a user has asked for, and those of a
// deleted policy, never expire.
func expired(rd state.Reader, k backups.Key, now time.Time) (all []*backups.Backup) {
	byPolicy := map[string][]*backups.Backup{}
	for b := range backups.InFolder(rd, k) {
		switch {
		case b.Unsuccessful() && now.Sub(b.CreatedAt.Time()) > keepFailures:
			all = append(all, b)
		case b.Content != nil && b.Status != backups.Deleting:
			byPolicy[b.PolicyID] = append(byPolicy[b.PolicyID], b)
		}
	}
	for _, id := range slices.Sorted(maps.Keys(byPolicy)) {
		p := backups.GetPolicy(rd, id)
		if p == nil {
			continue
		}
		zone, err := schedule.Location(p.TimeZone)
		if err != nil {
			continue
		}
		var oldest time.Time // no newer backups displace those of a source that is gone, so they expire by age
		if isGone(rd, k) {
			oldest = now.Add(-reach(p.Keep))
		}
		all = append(all, surplus(byPolicy[id], p.Keep, zone, oldest)...)
	}
	return all
}

// reach returns the time that a rule covers if all runs succeed. Each of the last backups counts as a day.
func reach(k backups.Keep) time.Duration {
	return max(time.Duration(k.Hourly)*time.Hour, time.Duration(max(k.Last, k.Daily))*day,
		time.Duration(k.Weekly)*week, time.Duration(k.Monthly)*31*day, time.Duration(k.Yearly)*366*day)
}

// surplus returns the backups that a rule does not keep, or that are from before oldest. all is sorted newest
// first, and none goes before there is a newer available one. A damaged or missing backup displaces no available
// one, but stays as long as it would if it were whole: a later run may send its chunks again.
func surplus(all []*backups.Backup, k backups.Keep, zone *time.Location, oldest time.Time) (rest []*backups.Backup) {
	isAvailable := func(b *backups.Backup) bool { return b.Status == backups.Available }
	newest := slices.IndexFunc(all, isAvailable)
	if newest < 0 {
		return nil
	}
	available := slices.DeleteFunc(slices.Clone(all), func(b *backups.Backup) bool { return !isAvailable(b) })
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
