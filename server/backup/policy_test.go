package backup

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

var nightly = backups.Policy{Name: "nightly", Cron: "0 2 * * *", Keep: backups.Keep{Daily: 2}}

// nextNight sets the clock to a minute after the next time of the policy nightly.
func (c *cloud) nextNight() {
	c.clock = NextRun(&backups.Policy{Cron: nightly.Cron, TimeZone: "UTC"}, c.clock.Add(time.Minute)).Add(time.Minute)
}

// round returns the instances that have a running backup after a round of the leader.
func (c *cloud) round() (running []structs.InstanceID) {
	require.NoError(c.t, c.BeginRuns(c.ctx, c.core))
	for b := range backups.WithStatus(c.core.Stale(), backups.Creating) {
		running = append(running, structs.InstanceID(b.SourceID))
	}
	return running
}

func (c *cloud) gauge(desc *prometheus.Desc) (sum float64) {
	c.Metrics(func(d *prometheus.Desc, value float64, _ ...string) {
		if d == desc {
			sum += value
		}
	})
	return sum
}

func TestPolicyRunsOneBackupOnAHost(t *testing.T) {
	c := newCloud(t)
	tagged := []structs.InstanceID{c.boot("prod"), c.boot("prod")}
	c.boot()
	c.must(c.compute.Shelve(c.ctx, alice, c.boot("prod")))
	p := nightly
	p.Tag = "prod"
	require.NoError(t, c.setPolicy(alice, p))
	require.Empty(t, c.round())
	c.nextNight()
	var done []structs.InstanceID
	for range tagged {
		running := c.round()
		require.Len(t, running, 1)
		require.Equal(t, running, c.round())
		c.complete(running[0], "data")
		done = append(done, running[0])
	}
	require.ElementsMatch(t, tagged, done)
	require.Empty(t, c.round())
	require.Zero(t, c.gauge(metricOverdue))
}

func TestOnlyCompleteBackupsExpireOthers(t *testing.T) {
	c := newCloud(t)
	id := c.boot()
	manual := c.backUp(id, "manual")
	require.NoError(t, c.setPolicy(alice, nightly))
	var made []structs.InstanceBackupID
	for night := range 3 {
		c.nextNight()
		c.round()
		made = append(made, c.complete(id, fmt.Sprint(night)))
		c.runTasks()
	}
	available := func() (ids []structs.InstanceBackupID) {
		require.NoError(t, c.Scan(c.ctx))
		c.runTasks()
		for _, b := range c.records(id) {
			if b.Status == backups.Available {
				ids = append(ids, b.ID)
			}
		}
		return ids
	}
	require.Equal(t, []structs.InstanceBackupID{made[2], made[1], manual}, available())
	require.Len(t, c.chunkFiles(), 3)

	for range 5 {
		c.nextNight()
		require.Len(t, c.round(), 1)
		c.endStep(id, "the target is gone")
		require.Empty(t, c.round(), "a pause follows a failure")
	}
	require.Len(t, available(), 3)
	require.Equal(t, 1.0, c.gauge(metricOverdue))
	require.Equal(t, (5 * day).Seconds(), c.gauge(metricAge))

	c.clock = c.clock.Add(retryFailed)
	require.Len(t, c.round(), 1)
	c.must(c.compute.Reboot(c.ctx, alice, id, true))
	c.clock = c.clock.Add(retryCancelled)
	require.Len(t, c.round(), 1, "a cancelled backup is due again")

	c.must(c.compute.Delete(c.ctx, alice, id))
	c.clock = c.clock.Add(1000 * day)
	require.Equal(t, []structs.InstanceBackupID{made[2], manual}, available())
}

func TestRefusedRunShowsAsFailure(t *testing.T) {
	c := newCloud(t)
	id := c.boot()
	c.Quota = new(int64(0))
	require.NoError(t, c.setPolicy(alice, nightly))
	for range 2 {
		c.nextNight()
		require.Empty(t, c.round())
		require.Len(t, c.records(id), 1)
		require.Contains(t, c.records(id)[0].Cause, "quota")
		require.Equal(t, 1.0, c.gauge(metricOverdue))
	}
	require.NoError(t, c.DeletePolicy(c.ctx, alice, nightly.Name))
	require.Empty(t, c.records(id))
}

func TestPolicyForAllProjects(t *testing.T) {
	c := newCloud(t)
	id, p := c.boot(), nightly
	p.AllProjects = true
	requireKind(t, structs.KindForbidden, "administrator", c.setPolicy(alice, p))
	require.NoError(t, c.setPolicy(root, p))
	member := alice
	member.ProjectID = root.ProjectID
	requireKind(t, structs.KindForbidden, "administrator", c.setPolicy(member, nightly))
	requireKind(t, structs.KindForbidden, "administrator", c.DeletePolicy(c.ctx, member, p.Name))
	requireKind(t, structs.KindNotFound, "no backup policy", c.DeletePolicy(c.ctx, alice, policyID("ops", p.Name)))
	c.nextNight()
	c.round()
	requireKind(t, structs.KindForbidden, "administrator", c.Delete(c.ctx, alice, c.complete(id, "data"), false))
}

func TestInvalidPolicies(t *testing.T) {
	c := newCloud(t)
	for want, change := range map[string]func(*backups.Policy){
		"invalid name":      func(p *backups.Policy) { p.Name = "a/b" },
		"invalid cron":      func(p *backups.Policy) { p.Cron = "daily" },
		"invalid time_zone": func(p *backups.Policy) { p.TimeZone = "Mars" },
		"keeps 0":           func(p *backups.Policy) { p.Keep.Daily = 0 },
		"keeps 182":         func(p *backups.Policy) { p.Keep.Hourly = 180 },
		"invalid number -1": func(p *backups.Policy) { p.Keep.Weekly = -1 },
		"cannot exclude":    func(p *backups.Policy) { p.Exclude = []string{string(c.host)} },
		"no server has":     func(p *backups.Policy) { p.Target = "other" },
	} {
		p := nightly
		change(&p)
		requireKind(t, structs.KindInvalid, want, c.setPolicy(alice, p))
	}
}

func TestRetentionOfAYear(t *testing.T) {
	t.Parallel()
	var all []*backups.Backup
	keep := backups.Keep{Daily: 3, Weekly: 2, Monthly: 3}
	for at := time.Date(2026, 1, 1, 2, 0, 0, 0, time.UTC); at.Year() == 2026; at = at.Add(day) {
		all = slices.Insert(all, 0, &backups.Backup{Status: backups.Available, CreatedAt: structs.TimeOf(at)})
		rest := surplus(all, keep, time.UTC, time.Time{}, at)
		all = slices.DeleteFunc(all, func(b *backups.Backup) bool { return slices.Contains(rest, b) })
	}
	var days []string
	for _, b := range all {
		days = append(days, b.CreatedAt.Time().UTC().Format("Jan 2"))
	}
	require.Equal(t, []string{"Dec 31", "Dec 30", "Dec 29", "Dec 27", "Nov 30", "Oct 31"}, days)
}

// One corrupt chunk can damage all backups of an instance, and the next run can mend them all.
func TestDamagedBackupsExpireNoEarlier(t *testing.T) {
	t.Parallel()
	var all []*backups.Backup
	for age, status := range []backups.Status{backups.Available, backups.Damaged, backups.Missing, backups.Damaged,
		backups.Available, backups.Available, backups.Available} {
		all = append(all, &backups.Backup{Status: status, CreatedAt: structs.TimeOf(time.Unix(int64(100-age), 0))})
	}
	require.Equal(t, []*backups.Backup{all[3], all[6]},
		surplus(all, backups.Keep{Last: 3}, time.UTC, time.Time{}, time.Now()))
}

func TestRetentionKeepsTheNewestAvailableBackup(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		var all []*backups.Backup
		at := time.Date(2026, 6, 1, 0, 0, 0, 0, time.UTC)
		statuses := rapid.SampledFrom([]backups.Status{backups.Available, backups.Damaged, backups.Missing})
		for _, status := range rapid.SliceOf(statuses).Draw(t, "statuses") {
			at = at.Add(-time.Duration(rapid.IntRange(1, 500).Draw(t, "hours")) * time.Hour)
			all = append(all, &backups.Backup{Status: status, CreatedAt: structs.TimeOf(at)})
		}
		count := rapid.IntRange(0, 3)
		keep := backups.Keep{Last: count.Draw(t, "last"), Weekly: count.Draw(t, "weekly")}
		times := rapid.SampledFrom([]time.Time{{}, at.AddDate(9, 0, 0)})
		rest := surplus(all, keep, time.UTC, times.Draw(t, "oldest"), times.Draw(t, "now"))
		for _, b := range all {
			require.NotContains(t, rest, b)
			if b.Status == backups.Available {
				break
			}
		}
	})
}
