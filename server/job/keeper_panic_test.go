package job

import (
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/duty"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
)

func TestPanicStopsOnlyItsJob(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		c.stop()
		bad := shopOf(1)
		bad.Name = "bad"
		require.NoError(t, c.submit(alice, bad))
		record := jobs.Get(c.core.Stale(), jobs.Key{ProjectID: "p", Job: "bad"})
		record.Version++ // which does not exist
		runner := &duty.Runner{Logger: hclog.NewNullLogger()}
		c.ctx = runner.ForLeader(c.ctx, "jobs")
		c.lead()
		c.run(shopOf(2))
		c.requireStates(available, available)
		require.Equal(t, "job bad of project p: "+duty.ErrPanic.Error(), runner.Status()[0].LastErr)

		c.stop()
		record.Version--
		c.lead()
		c.pass(time.Second)
		require.Empty(t, runner.Status()[0].LastErr)
	})
}

func TestPanicInAnActionBlocksOnlyItsSlot(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		c.stop()
		c.ctx = (&duty.Runner{Logger: hclog.NewNullLogger()}).ForLeader(c.ctx, "jobs")
		creates := 0
		c.around = func(typ fsm.Type, commit func() error) error {
			if typ == commands.InstanceConnectedCreate.Type {
				creates++
				if creates > 1 {
					panic("bad slot")
				}
			}
			return commit()
		}
		c.lead()
		c.run(shopOf(2))
		slots := c.slots()
		require.ElementsMatch(t, []jobs.SlotState{available, jobs.SlotBlocked},
			[]jobs.SlotState{slots[0].State, slots[1].State})
	})
}
