package job

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
	"time"
	_ "time/tzdata" // for servers and command lines on machines without time zones

	"github.com/robfig/cron/v3"

	"github.com/kilonova-cloud/kilonova/internal/lazyregexp"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

func location(name string) (*time.Location, error) {
	zone, err := time.LoadLocation(name)
	if err != nil || name == "Local" {
		return nil, fmt.Errorf(`invalid time_zone %.40q (want one such as "Europe/Paris")`, name)
	}
	return zone, nil
}

// searchYears ends the search for a time that the clocks skip each year.
const searchYears = 10

// schedule has the minutes at which the clocks of a time zone match a cron expression.
type schedule struct{ cron.SpecSchedule }

// Next implements cron.Schedule. It searches between the changes of the zone's clocks, because the library
// steps from midnight to midnight, and misses a day that has none.
func (s schedule) Next(after time.Time) time.Time {
	fixed := s.SpecSchedule
	for end := after.AddDate(searchYears, 0, 0); after.Before(end); {
		local := after.Add(time.Second).In(s.Location)
		fixed.Location = time.FixedZone(local.Zone())
		next := fixed.Next(after)
		_, change := local.ZoneBounds()
		if !change.IsZero() && !change.After(local) { // ZoneBounds ends a leap year a day early
			change = local.Add(time.Hour)
		}
		if next.IsZero() || change.IsZero() || next.Before(change) {
			return next
		}
		after = change.Add(-time.Second)
	}
	return time.Time{}
}

// untilSeven matches a weekday 7, or a range that ends there.
var untilSeven = lazyregexp.New(`^(?:([0-7])-)?7(?:/([1-9]))?$`)

// withSundayZero rewrites the weekday 7, which is Sunday in a crontab, and unknown to the library.
func withSundayZero(expression string) string {
	fields := strings.Fields(expression)
	if len(fields) != 5 {
		return expression
	}
	var days []string
	for part := range strings.SplitSeq(fields[4], ",") {
		found := untilSeven().FindStringSubmatch(part)
		if found == nil {
			days = append(days, part)
			continue
		}
		first, _ := strconv.Atoi(cmp.Or(found[1], "7"))
		step, _ := strconv.Atoi(cmp.Or(found[2], "1"))
		for day := first; day <= 7; day += step {
			days = append(days, strconv.Itoa(day%7))
		}
	}
	fields[4] = strings.Join(days, ",")
	return strings.Join(fields, " ")
}

func scheduleOf(p *jobs.Periodic) (*schedule, error) {
	const want = `want minute, hour, day, month and weekday, such as "30 2 * * *", or one such as "@daily"`
	if strings.Contains(p.Cron, "TZ=") || strings.HasPrefix(p.Cron, "@every") || len(p.Cron) > 255 {
		return nil, fmt.Errorf("invalid cron %.40q (%s)", p.Cron, want)
	}
	parsed, err := cron.ParseStandard(withSundayZero(p.Cron))
	if err != nil {
		return nil, fmt.Errorf("invalid cron %.40q: %w (%s)", p.Cron, err, want)
	}
	s := &schedule{*parsed.(*cron.SpecSchedule)} // only @every has another type
	if s.Location, err = location(p.TimeZone); err == nil &&
		s.Next(time.Date(2024, 1, 1, 0, 0, 0, 0, time.UTC)).IsZero() {
		return nil, fmt.Errorf("the cron %.40q names no day that exists", p.Cron)
	}
	return s, err
}

// NextLaunch returns the time of the next periodic run of a job, or the zero time.
func NextLaunch(j *jobs.Job, v *jobs.Version, now time.Time) time.Time {
	if v.Periodic == nil || j.Goal != jobs.Running {
		return time.Time{}
	}
	s, err := scheduleOf(v.Periodic)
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
	s, _ := scheduleOf(v.version.Periodic)
	due := structs.TimeOf(latest(s, max(v.job.LastLaunch, v.job.UpdatedAt).Time(), v.wall))
	if due.IsZero() {
		return nil
	}
	open := 0
	for run := range jobs.Runs(v.rd, v.job.Key) {
		if run.EndedAt.IsZero() || run.CreatedAt <= due && due < run.EndedAt {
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

// latest returns the last time of a schedule after from and not after now, or the zero time. It looks at
// growing spans before now, because from may be years ago.
func latest(s cron.Schedule, from, now time.Time) (last time.Time) {
	for span := time.Minute; last.IsZero(); span *= 4 {
		for at := s.Next(now.Add(-min(span, now.Sub(from)))); !at.IsZero() && !at.After(now); at = s.Next(at) {
			last = at
		}
		if span >= min(now.Sub(from), 10*365*day) {
			break
		}
	}
	return last
}
