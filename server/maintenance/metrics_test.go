package maintenance

import (
	"bytes"
	"context"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/duty"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/gauges"
	"github.com/kilonova-cloud/kilonova/nomadlike/gauges/gaugestest"
)

// panicsAt is a leader that panics at commands that contain a text.
type panicsAt struct {
	duty.Lead
	text string
}

func (l panicsAt) Propose(ctx context.Context, typ fsm.Type, body []byte) (uint64, any, error) {
	if bytes.Contains(body, []byte(l.text)) {
		panic("bad record")
	}
	return l.Lead.Propose(ctx, typ, body)
}

func TestDrainsShowInStatusLogAndMetrics(t *testing.T) {
	inCloud(t, threeHosts, func(t *testing.T, c *cloud) {
		c.create("poisoned", 1, "h1")
		c.create("plain", 1, "h2")
		c.create("suspended", 1, "h2")
		c.do(c.compute.Suspend, "suspended")
		var log strings.Builder
		runner := &duty.Runner{Logger: hclog.New(&hclog.LoggerOptions{Output: &log})}
		stop := duty.Go(runner.ForLeader(c.ctx, "drains"), func(ctx context.Context) {
			c.KeepDrains(ctx, panicsAt{c.core, "poisoned"}, runner.Logger)
		})
		c.drain(DrainSpec{Hosts: []string{"h1", "h2"}})
		for range 20 {
			c.pass(retryPause)
		}
		stop()

		require.Equal(t, "drain of host h1: "+duty.ErrPanic.Error(), runner.Status()[0].LastErr)
		for _, line := range []string{"drain running: host=h2", "drain cannot move an item: host=h2 id=suspended",
			"drain ended: host=h2 status=incomplete"} {
			require.Equal(t, 1, strings.Count(log.String(), line), line)
		}
		require.ElementsMatch(t, gaugestest.Lines(gauges.Collector(c.Metrics)), []string{
			`drain{host="h1",status="running"} 1`, `drain{host="h2",status="incomplete"} 1`,
			`drain_items{host="h2",state="done"} 1`, `drain_items{host="h2",state="stays"} 1`})
		c.setDisabled("h2", false)
		require.Len(t, gaugestest.Lines(gauges.Collector(c.Metrics)), 1)
	})
}

func TestFailedCycleStaysInTheStatus(t *testing.T) {
	inCloud(t, tenEach, func(t *testing.T, c *cloud) {
		c.configure(func(s *Settings) { s.Mode = ModeAuto })
		runner := &duty.Runner{Logger: hclog.NewNullLogger()}
		named := runner.ForLeader(c.ctx, "rebalancer")
		c.duties.Go(func() { c.KeepBalance(named, panicsAt{c.core, ""}, runner.Logger) })
		c.pass(c.Settings().Interval + time.Minute)
		require.Equal(t, "last cycle: "+duty.ErrPanic.Error(), runner.Status()[0].LastErr)
	})
}
