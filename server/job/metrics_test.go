package job

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/gauges"
	"github.com/kilonova-cloud/kilonova/nomadlike/gauges/gaugestest"
)

func TestMetrics(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		c.run(shopOf(2))
		c.stop()
		require.NoError(t, c.Scale(c.ctx, alice, "shop", "", 3))
		c.setQuota(map[string]int64{"instances": 2})
		c.lead()
		c.pass(time.Second)
		require.Subset(t, gaugestest.Lines(gauges.Collector(c.Metrics)), []string{
			`jobs{goal="running"} 1`,
			`job_slots{name="shop",project="p",state="available"} 2`,
			`job_slots{name="shop",project="p",state="blocked"} 1`,
			`job_slots_wanted{name="shop",project="p"} 3`,
			`job_deployment{name="shop",project="p",status="successful"} 1`,
		})
	})
}
