// Package schedule computes the times of cron expressions, for periodic jobs and policies of backups.
package schedule

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
	"time"
	_ "time/tzdata" // for servers and command lines on machines without time zones

	"github.com/robfig/cron/v3"

	"github.com/kilonova-cloud/kilonova/internal/lazyregexp"
)

// Location returns a time zone by its name in the IANA database.
func Location(name string) (*time.Location, error) {
	zone, err := time.LoadLocation(name)
	if err != nil || name == "Local" {
		return nil, fmt.Errorf(`invalid time_zone %.40q (want one such as "Europe/Paris")`, name)
	}
	return zone, nil
}

// searchYears ends the search for a time that the clocks skip each year.
const searchYears = 10

// Schedule has the minutes at which the clocks of a time zone match a cron expression.
type Schedule struct{ cron.SpecSchedule }

// Next implements cron.Schedule. It searches between the changes of the zone's clocks, because the library
// steps from midnight to midnight, and misses a day that has none.
func (s Schedule) Next(after time.Time) time.Time {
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

// Parse returns the schedule of a cron expression in a time zone. Its errors are for users.
func Parse(expression, zone string) (*Schedule, error) {
	const want = `want minute, hour, day, month and weekday, such as "30 2 * * *", or one such as "@daily"`
	if strings.Contains(expression, "TZ=") || strings.HasPrefix(expression, "@every") || len(expression) > 255 {
		return nil, fmt.Errorf("invalid cron %.40q (%s)", expression, want)
	}
	parsed, err := cron.ParseStandard(withSundayZero(expression))
	if err != nil {
		return nil, fmt.Errorf("invalid cron %.40q: %w (%s)", expression, err, want)
	}
	s := &Schedule{*parsed.(*cron.SpecSchedule)} // only @every has another type
	s.Location, err = Location(zone)
	if err == nil && s.Next(time.Date(2024, 1, 1, 0, 0, 0, 0, time.UTC)).IsZero() {
		return nil, fmt.Errorf("the cron %.40q names no day that exists", expression)
	}
	return s, err
}

// Latest returns the last time of the schedule after from and not after now, or the zero time. It looks at
// growing spans before now, because from may be years ago.
func (s Schedule) Latest(from, now time.Time) (last time.Time) {
	for span := time.Minute; last.IsZero(); span *= 4 {
		for at := s.Next(now.Add(-min(span, now.Sub(from)))); !at.IsZero() && !at.After(now); at = s.Next(at) {
			last = at
		}
		if span >= min(now.Sub(from), searchYears*365*24*time.Hour) {
			break
		}
	}
	return last
}
