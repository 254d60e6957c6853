package duty

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/gauges/gaugestest"
)

func TestFailuresShowInStatusLogAndMetrics(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		r := &Runner{Logger: hclog.New(&hclog.LoggerOptions{Output: &log})}
		began := time.Now()
		var starts []int
		stop := Go(r.ForLeader(t.Context(), "dns"), func(ctx context.Context) {
			loop := Loop{Subject: "bind", Every: time.Minute, Retry: time.Second, MaxRetry: 4 * time.Second}
			loop.Run(ctx, func(*Round) error {
				starts = append(starts, int(time.Since(began).Seconds()))
				switch len(starts) {
				case 1, 3, 4:
					return errors.New("refused")
				case 2:
					panic("bad record")
				}
				return nil
			})
		})
		time.Sleep(10 * time.Second)
		require.Equal(t, []nomadlike.DutyStatus{{Name: "dns", Running: true, Runs: 4, LastErr: "bind: refused"}},
			r.Status())
		require.Subset(t, gaugestest.Lines(r), []string{`duty_failing{duty="dns"} 1`,
			`duty_failures_total{duty="dns"} 4`, `duty_panics_total{duty="dns"} 1`})
		time.Sleep(70 * time.Second)
		stop()
		require.Equal(t, []int{0, 1, 3, 7, 11, 71}, starts)
		require.Empty(t, r.Status()[0].LastErr)
		for _, line := range []string{"duty failed", `panic="bad record"`, "duty works again"} {
			require.Equal(t, 1, strings.Count(log.String(), line), line)
		}
	})
}

func TestOneSuccessHidesNoOtherFailure(t *testing.T) {
	t.Parallel()
	r := &Runner{Logger: hclog.NewNullLogger()}
	jobs, tasks := r.ForLeader(t.Context(), "jobs"), r.ForServer(t.Context(), "tasks")
	Report(jobs, "a", io.EOF)
	Report(jobs, "b", nil)
	require.Equal(t, []nomadlike.DutyStatus{{Name: "jobs", Running: true, Runs: 2, LastErr: "a: EOF"}}, r.Status())
	Report(tasks, "", io.EOF)
	r.StepDown()
	require.Equal(t, []nomadlike.DutyStatus{{Name: "tasks", Running: true, Runs: 1, LastErr: "EOF"}}, r.Status())
}

func TestDutyStartsAgainAfterAPanic(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r, starts := &Runner{Logger: hclog.NewNullLogger()}, 0
		Supervise(r.ForLeader(t.Context(), "jobs"), func(context.Context) {
			starts++
			if starts == 1 {
				panic("bad event")
			}
		})
		require.Equal(t, 2, starts)
		require.Empty(t, r.Status()[0].LastErr)
	})
}

func TestTestsAndTheSimulatorSeePanics(t *testing.T) {
	t.Parallel()
	for _, ctx := range []context.Context{t.Context(), (&Runner{PassPanics: true}).ForLeader(t.Context(), "jobs")} {
		require.Panics(t, func() { _ = Guard(ctx, func() error { panic("bug") }) })
	}
}
