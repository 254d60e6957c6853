package problem

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

func TestNothingIsWellUntilItIsChecked(t *testing.T) {
	t.Parallel()
	c := newCloud(t)
	list, err := c.finder.List(t.Context(), Query{Cloud: true})
	require.NoError(t, err)
	require.Equal(t, map[string]int{"not-checked": len(c.finder.scans)}, list.Counts)

	c.FailReads(errors.New("no leader"))
	require.Equal(t, map[string]int{"not-checked": 1}, c.list(Query{Cloud: true}).Counts)
	_, err = c.finder.List(t.Context(), Query{Project: "p"})
	require.ErrorContains(t, err, "no leader answers")
}

func TestFailedScanKeepsItsProblems(t *testing.T) {
	t.Parallel()
	c := newCloud(t)
	c.loseObject()
	before := c.all()
	c.lost, c.lostErr = nil, errors.New("a server is silent")
	after := c.all()
	require.Len(t, after, 2)
	require.Equal(t, before[0], after[0])
	require.Equal(t, "The objects were not checked: a server is silent", after[1].What)
}

func TestProjectLearnsOfAHostThatIsForcedDown(t *testing.T) {
	t.Parallel()
	c := newCloud(t)
	c.addHost(func(h *instances.Host) { h.ForcedDown = true })
	c.put("instances", instance("1", instances.VMActive))
	require.Equal(t, map[string]int{"instances-unknown": 1}, c.list(Query{Project: "p"}).Counts)
}

func TestLongListHidesNothingFromAProject(t *testing.T) {
	t.Parallel()
	c := newCloud(t)
	for i := range maxPerKind + 5 {
		c.put("instances", instance(fmt.Sprint(i), instances.VMError))
	}
	last := instance("last", instances.VMError)
	last.ProjectID = "z"
	c.put("instances", last)
	list := c.list(Query{Cloud: true})
	require.Len(t, list.Problems, maxPerKind)
	require.Equal(t, maxPerKind+6, list.Counts["instance-error"])
	require.Equal(t, map[string]int{"instance-error": 1}, c.list(Query{Project: "z"}).Counts)
}

func TestNextCommands(t *testing.T) {
	t.Parallel()
	c := newCloud(t)
	causes[jobDown](c)
	require.Equal(t, "kilonova job status -project p shop", c.all()[0].Next)
	require.Equal(t, "kilonova job status shop", c.list(Query{Cloud: true, Own: "p"}).Problems[0].Next)
	c.addHost(func(h *instances.Host) { h.Name, h.Status = "a; b", instances.HostDown })
	require.Equal(t, "kilonova host status 'a; b'", c.all()[0].Next)
}

func TestLeaderLogsAProblemOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, log := newCloud(t), &strings.Builder{}
		c.Info.IsLeader = true
		c.finder.opts.Logger = hclog.New(&hclog.LoggerOptions{Output: log})
		c.put("instances", instance("1", instances.VMError))
		time.AfterFunc(time.Minute, func() { c.Write(func(tx *state.Txn) { instances.DeleteInstance(tx, "1") }) })
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		defer cancel()
		c.finder.Run(ctx)
		require.Regexp(t, `^.*problem found: kind=instance-error.*\n.*problem gone: kind=instance-error.*\n$`, log)
	})
}

// largeCloud has n instances, each with a volume and under a backup policy. For each 100 it has a host, and a job with
// as many slots. Its problems do not depend on n.
func largeCloud(b *testing.B, n int) *cloud {
	c := newCloud(b)
	available := slices.Repeat([]jobs.Status{{State: jobs.SlotAvailable}}, 100)
	for h := range n / 100 {
		host := goodHost(fmt.Sprint(h))
		c.put("hosts", host)
		c.addService(jobs.Key{ProjectID: "p", Job: host.Name}, jobs.DeploymentSuccessful, available...)
		for i := range 100 {
			ins, v := instance(fmt.Sprint(h, "-", i), instances.VMActive), &volumes.Volume{}
			ins.HostID, v.ID = host.ID, structs.VolumeID(ins.ID)
			c.put("instances", ins)
			c.put("volumes", v)
		}
	}
	c.put("backup_policies", &backups.Policy{ID: "n", ProjectID: "p", Cron: "@daily", CreatedAt: lastWeek})
	c.put("instances", instance("broken", instances.VMError))
	for _, kind := range []*Kind{hostDown, jobDown, volumeLost, backupDamaged} {
		causes[kind](c)
	}
	require.Len(b, c.all(), 7)
	return c
}

// BenchmarkList reports the time of a list with 100,000 instances over that with 1,000, each computed anew. It also
// reports one round of all scans in the large cloud.
func BenchmarkList(b *testing.B) {
	clouds := []*cloud{largeCloud(b, 1000), largeCloud(b, 100_000)}
	var took [2]time.Duration
	for b.Loop() {
		for i, c := range clouds {
			c.finder.expires = time.Time{}
			began := time.Now()
			_, err := c.finder.List(b.Context(), Query{Cloud: true})
			took[i] += time.Since(began)
			require.NoError(b, err)
		}
	}
	b.ReportMetric(float64(took[1])/float64(took[0]), "large/small")
	began := time.Now()
	clouds[1].all()
	b.ReportMetric(time.Since(began).Seconds(), "s/scan")
}
