package health

import (
	"context"
	"errors"
	"net/netip"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const interval = 10 * time.Second

// rig is a checker with the port of one instance, and a cluster that takes in its reports.
type rig struct {
	*Checker
	port networks.HostPort

	lock    sync.Mutex
	answers map[string]string // failures by check; "?" is an error of the host
	probes  int
	batches [][]commands.HealthReport
}

func inRig(t *testing.T, test func(*testing.T, *rig)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := &rig{answers: map[string]string{}, port: networks.HostPort{ID: "port", InstanceID: "web",
			Member: &networks.Member{Boot: 1}}}
		for _, name := range []string{"ready", "sql"} {
			g.port.Member.Checks = append(g.port.Member.Checks,
				networks.Check{Name: name, Interval: interval, Timeout: time.Second, Failures: 3})
		}
		g.Checker = New(g.try, hclog.NewNullLogger(), func(_ context.Context, reports []commands.HealthReport) {
			g.lock.Lock()
			defer g.lock.Unlock()
			g.batches = append(g.batches, reports)
		})
		defer g.Close()
		test(t, g)
	})
}

func (g *rig) try(_ context.Context, _ Target, c networks.Check) (string, error) {
	g.lock.Lock()
	defer g.lock.Unlock()
	if g.probes++; g.answers[c.Name] == "?" {
		return "", errors.New("no socket")
	}
	return g.answers[c.Name], nil
}

func (g *rig) answer(check, failure string) {
	g.lock.Lock()
	defer g.lock.Unlock()
	g.answers[check] = failure
}

// edit sends a change of the port.
func (g *rig) edit(change func(*networks.Member)) {
	old := g.port
	g.port.Member = new(*old.Member)
	change(g.port.Member)
	g.Apply(&networks.HostViewChange{NetworkEdits: []networks.NetworkEdit{{ID: "net",
		Ports: networks.Edit[networks.HostPort]{Removed: []networks.HostPort{old},
			Added: []networks.HostPort{g.port}}}}})
}

func (g *rig) verdict(v networks.Verdict) { g.edit(func(m *networks.Member) { m.Verdict = v }) }

// pass returns the reports and the number of probes in a time.
func (g *rig) pass(d time.Duration) (batches [][]commands.HealthReport, probes int) {
	time.Sleep(d) // in a bubble
	synctest.Wait()
	g.lock.Lock()
	defer g.lock.Unlock()
	batches, probes, g.batches, g.probes = g.batches, g.probes, nil, 0
	return batches, probes
}

// expect wants one report for each failure in a time.
func (g *rig) expect(t *testing.T, d time.Duration, failures ...string) {
	t.Helper()
	var want [][]commands.HealthReport
	for _, f := range failures {
		want = append(want, []commands.HealthReport{{InstanceID: g.port.InstanceID, Boot: g.port.Member.Boot,
			Failure: f}})
	}
	got, _ := g.pass(d)
	require.Equal(t, want, got)
}

func TestOnlyChangesAreReported(t *testing.T) {
	inRig(t, func(t *testing.T, g *rig) {
		g.answer("sql", "connection refused")
		g.verdict(networks.Unchecked)
		g.expect(t, 1500*time.Millisecond)
		g.expect(t, time.Second, "check sql: connection refused")
		g.verdict(networks.Failing)
		g.expect(t, time.Minute)
		g.answer("sql", "")
		g.expect(t, time.Second, "")
		g.verdict(networks.Passing)
		batches, probes := g.pass(10 * interval)
		require.Empty(t, batches)
		require.Equal(t, 20, probes)

		for range 3 {
			g.answer("ready", "status 503")
			g.expect(t, 2*interval)
			g.answer("ready", "")
			g.expect(t, interval)
		}
		g.answer("ready", "status 503")
		g.expect(t, 3*interval-2*time.Second, "check ready: status 503")
		g.verdict(networks.Failing)
		g.expect(t, 3*interval)
		g.answer("ready", "status 500")
		g.expect(t, 3*interval, "check ready: status 500")
		g.answer("ready", "")
		g.expect(t, interval, "")
	})
}

func TestNewGuestOrChecksBeginAfresh(t *testing.T) {
	inRig(t, func(t *testing.T, g *rig) {
		g.verdict(networks.Unchecked)
		g.expect(t, time.Second, "")
		for _, change := range []func(*networks.Member){
			func(m *networks.Member) { m.Boot++ },
			func(m *networks.Member) { m.Checks = m.Checks[:1] },
			func(*networks.Member) { g.port.InstanceID = "other" },
		} {
			g.verdict(networks.Passing)
			g.answer("ready", "connection refused")
			g.edit(func(m *networks.Member) { change(m); m.Verdict = networks.Unchecked })
			g.expect(t, 500*time.Millisecond)
			g.answer("ready", "")
			g.expect(t, time.Second, "")
		}
	})
}

func TestSilentRunnerHidesNoFailure(t *testing.T) {
	inRig(t, func(t *testing.T, g *rig) {
		g.answer("ready", "?")
		g.answer("sql", "no route")
		g.edit(func(m *networks.Member) {
			m.Checks[0] = networks.Check{Name: "ready", Program: "v2", Interval: time.Second, Timeout: time.Second}
			m.Verdict = networks.Unchecked
		})
		g.expect(t, time.Minute)
		lastReport := func() string {
			batches, _ := g.pass(5 * time.Second)
			require.NotEmpty(t, batches)
			g.verdict(networks.Failing)
			return batches[len(batches)-1][0].Failure
		}
		g.answer("ready", jobs.RunnerIsSilent)
		require.Equal(t, jobs.RunnerIsSilent+"; check sql: no route", lastReport(), "a guest that hangs")
		g.answer("sql", "")
		require.Equal(t, jobs.RunnerIsSilent, lastReport(), "the version before still serves")
		g.answer("sql", "?")
		g.answer("ready", "")
		g.expect(t, 5*time.Second)
		g.answer("sql", "")
		require.Empty(t, lastReport())
	})
}

func TestReportIsRepeatedUntilTheViewHasIt(t *testing.T) {
	inRig(t, func(t *testing.T, g *rig) {
		g.edit(func(m *networks.Member) { m.Checks = m.Checks[:1] })
		g.expect(t, interval+time.Second, "", "")
		g.verdict(networks.Passing)
		g.expect(t, interval)
		g.verdict(networks.Failing) // a late report of the guest's last host
		g.expect(t, time.Second, "")
	})
}

func TestDestinationTakesOver(t *testing.T) {
	inRig(t, func(t *testing.T, g *rig) {
		g.port.Inactive = true
		g.answer("ready", "no answer within 1s")
		g.edit(func(m *networks.Member) { m.Verdict, m.Checks[0].Failures = networks.Passing, 1 })
		_, probes := g.pass(time.Minute)
		require.Zero(t, probes)
		g.port.Inactive = false
		g.verdict(networks.Passing)
		g.expect(t, 4*time.Second)
		g.answer("ready", "")
		g.expect(t, time.Minute)
		g.answer("ready", "status 503")
		batches, _ := g.pass(interval + gather)
		require.Equal(t, "check ready: status 503", batches[0][0].Failure)
	})
}

func TestFaultOfTheHostIsNoVerdict(t *testing.T) {
	inRig(t, func(t *testing.T, g *rig) {
		g.answer("ready", "?")
		g.verdict(networks.Unchecked)
		g.expect(t, time.Hour)
	})
}

func TestChecksFollowNetworks(t *testing.T) {
	inRig(t, func(t *testing.T, g *rig) {
		n := networks.HostNetwork{ID: "net", Ports: []networks.HostPort{{ID: "plain"}}}
		for _, id := range []structs.PortID{"a", "b", "c"} {
			g.port.ID = id
			n.Ports = append(n.Ports, g.port)
		}
		g.Apply(&networks.HostViewChange{Networks: []networks.HostNetwork{n}})
		batches, _ := g.pass(time.Second)
		require.Len(t, batches, 1)
		require.Len(t, batches[0], 3)
		for i, change := range []networks.HostViewChange{
			{Networks: []networks.HostNetwork{{ID: "net", Ports: n.Ports[:3]}, {ID: "other"}}},
			{NetworkEdits: []networks.NetworkEdit{{ID: "net",
				Ports: networks.Edit[networks.HostPort]{Removed: n.Ports[2:3]}}}},
			{RemovedNetworks: []structs.NetworkID{"net"}},
		} {
			g.Apply(&change)
			_, probes := g.pass(interval)
			require.Equal(t, 2*(2-i), probes)
		}
	})
}

func TestAddressOf(t *testing.T) {
	t.Parallel()
	six := networks.FixedIP{SubnetID: "six", Address: netip.MustParseAddr("fd00::5")}
	static := networks.FixedIP{SubnetID: "static", Address: netip.MustParseAddr("10.0.0.5")}
	four := networks.FixedIP{SubnetID: "four", Address: netip.MustParseAddr("10.1.0.5")}
	p := &networks.HostPort{FixedIPs: []networks.FixedIP{six, static, four}}
	require.Equal(t, four.Address, addressOf(p, []networks.FixedIP{six, four}))
	require.Equal(t, six.Address, addressOf(p, []networks.FixedIP{six}))
	require.False(t, addressOf(&networks.HostPort{}, nil).IsValid())
}
