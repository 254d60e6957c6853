package job

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/internal/clock"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
)

func batchOf(count int, b api.BatchSpec) *api.JobSpec {
	spec := shopOf(count)
	spec.Type, spec.Groups[0].Update, spec.Groups[0].Batch = "batch", nil, &b
	return spec
}

func (c *cloud) powerOff(index int) {
	c.report(c.instance(index), instances.InstanceSync{Power: instances.PowerShutdown})
	c.pass(time.Second)
}

func (c *cloud) runs() []*jobs.Run { return slices.Collect(jobs.Runs(c.core.Stale(), shop)) }

func TestRunKeepsItsOrderAndItsLogs(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		c.core.Console = func(ins *instances.Instance, _ int) ([]byte, error) {
			return []byte(strings.Repeat("x", 5000) + ins.Name), nil
		}
		spec := batchOf(2, api.BatchSpec{Parallel: new(1)})
		spec.Groups = append(spec.Groups, batchOf(1, api.BatchSpec{}).Groups[0])
		spec.Groups[1].Name, spec.Groups[1].After = "zip", []string{"web"}
		require.True(t, c.plan(alice, spec).Fits)
		c.run(spec)
		c.requireStates(available, jobs.SlotPending, jobs.SlotPending)
		require.False(t, c.instance(0).StopOnPartition, "it has no retries")
		c.requireQuiet()
		c.powerOff(0)
		c.requireStates(jobs.SlotComplete, available, jobs.SlotPending)
		c.powerOff(1)
		require.Equal(t, api.JobRunning, Status(c.core.Stale(), c.job()))
		c.powerOff(2)
		require.Equal(t, jobs.RunComplete, c.runs()[0].Status)
		require.Equal(t, api.JobIdle, Status(c.core.Stale(), c.job()))
		require.Zero(t, c.live()+len(c.ports()))
		log, err := c.Log(c.ctx, alice, "shop", "shop-zip-1-0", api.LogOptions{})
		require.NoError(t, err)
		require.Len(t, log.Output, maxLog, "without an object store")
		require.True(t, strings.HasSuffix(log.Output, "shop-zip-1-0"))
		c.requireQuiet()

		c.run(spec)
		c.crash(c.instance(3))
		c.pass(time.Second)
		require.Contains(t, c.slots()[5].Reason, "group web has failed")
		c.stopAndWait(api.StopOptions{})
		require.Equal(t, jobs.RunCancelled, c.runs()[1].Status)
		require.Zero(t, c.live()+len(c.ports()))
		c.stopAndWait(api.StopOptions{Purge: true})
		require.Nil(t, c.job())
		require.Empty(t, c.runs())
	})
}

func TestWaysForASlotToFail(t *testing.T) {
	for want, end := range map[string]func(*cloud, *instances.Instance){
		"exit code 3": func(c *cloud, ins *instances.Instance) {
			propose(c, commands.JobExit, &commands.ExitRequest{InstanceID: ins.ID, Code: 3})
			c.report(ins, instances.InstanceSync{Power: instances.PowerShutdown})
		},
		"no exit code": func(c *cloud, ins *instances.Instance) {
			c.report(ins, instances.InstanceSync{Power: instances.PowerShutdown})
		},
		"crashed":    (*cloud).crash,
		"within 10m": func(c *cloud, _ *instances.Instance) { c.pass(10 * time.Minute) },
		"stopped": func(c *cloud, ins *instances.Instance) {
			require.NoError(c.t, c.Compute.Stop(c.ctx, alice, ins.ID))
		},
		"deleted": func(c *cloud, ins *instances.Instance) {
			require.NoError(c.t, c.Compute.Delete(c.ctx, alice, ins.ID))
		},
		"lease": func(c *cloud, ins *instances.Instance) {
			c.report(ins, instances.InstanceSync{Power: instances.PowerShutdown, LeaseEnded: true})
		},
		"host was lost": func(c *cloud, ins *instances.Instance) {
			c.loseHost(ins.HostID)
			c.fence(ins.HostID)
		},
	} {
		t.Run(want, func(t *testing.T) {
			inCloud(t, func(t *testing.T, c *cloud) {
				c.run(batchOf(1, api.BatchSpec{Timeout: "10m", Retries: 1, RequireResult: true}))
				first := c.instance(0)
				end(c, first)
				c.pass(3 * time.Second)
				c.requireStates(available)
				require.NotEqual(t, first.ID, c.instance(0).ID)
				end(c, c.instance(0))
				c.pass(3 * time.Second)
				c.requireStates(jobs.SlotFailed)
				require.Contains(t, c.slots()[0].Reason, want)
				require.Equal(t, jobs.RunFailed, c.runs()[0].Status)
				require.Zero(t, c.live())
			})
		})
	}
}

func TestDispatch(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		spec := batchOf(1, api.BatchSpec{})
		spec.Groups[0].UserData = "{{slot.name}}"
		spec.Parameterized = &api.ParameterizedSpec{Required: []string{"who"},
			Defaults: map[string]string{"day": "today"},
			Payload:  true}
		c.run(spec)
		require.Empty(t, c.runs())
		who := map[string]string{"who": "\"{{slot.name}}\"\n"}
		for want, r := range map[string]api.DispatchRequest{
			"missing parameter": {},
			"unknown parameter": {Parameters: map[string]string{"who": "", "x": ""}},
			"too long":          {Parameters: map[string]string{"who": strings.Repeat("x", 256)}},
			"at most 10240":     {Parameters: who, Payload: make([]byte, 20_000)},
		} {
			_, err := c.Dispatch(c.ctx, alice, "shop", r)
			require.ErrorContains(t, err, want)
		}
		for range 2 {
			run, err := c.Dispatch(c.ctx, bob, "shop", api.DispatchRequest{Parameters: who, Payload: []byte{0, 1},
				IdempotencyKey: "once"})
			require.NoError(t, err)
			require.Equal(t, uint64(1), run.Number)
			c.pass(time.Second)
		}
		ins := c.instance(0)
		require.Equal(t, map[string]string{"who": who["who"], "day": "today"}, ins.Metadata)
		require.Equal(t, []any{"shop-web-1-0",
			[]instances.InjectedFile{{Path: jobs.PayloadPath, Contents: []byte{0, 1}}}},
			[]any{string(ins.UserData), ins.Files})
	})
}

func TestRevertOfABatchJobStartsNoRun(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		c.run(batchOf(1, api.BatchSpec{}))
		c.run(batchOf(2, api.BatchSpec{}))
		require.NoError(t, c.Revert(c.ctx, alice, "shop", api.RevertRequest{}))
		require.Len(t, c.runs(), 2)
		require.ErrorContains(t, c.Revert(c.ctx, alice, "shop", api.RevertRequest{Version: 1}), "already")
	})
}

func TestLimitsOfRuns(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		c.stop()
		spec := batchOf(1, api.BatchSpec{})
		require.NoError(t, c.submit(alice, spec))
		for i := range jobs.MaxOpenRuns {
			_, err := c.Dispatch(c.ctx, alice, "shop", api.DispatchRequest{})
			require.Equal(t, i == jobs.MaxOpenRuns-1, structs.IsKind(err, structs.KindQuota), err)
		}
		c.stopAndWait(api.StopOptions{})
		require.NoError(t, c.submit(alice, spec))
		require.Len(t, c.runs(), 21)
		require.Len(t, c.slots(), 21)
		require.Contains(t, c.mistakes(alice, shopOf(1))[0], "type of a job cannot change")
	})
}

func TestPeriodicLaunches(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) { // a bubble begins at midnight UTC
		launches := func() (at []string) {
			for _, r := range c.runs() {
				at = append(at, fmt.Sprint(r.ScheduledAt.Time().UTC().Format("15:04"), r.Parameters))
			}
			return at
		}
		spec := batchOf(1, api.BatchSpec{})
		spec.Periodic = &api.PeriodicSpec{Cron: "0 * * * *", TimeZone: "Asia/Kolkata"}
		spec.Parameterized = &api.ParameterizedSpec{Defaults: map[string]string{"a": "b"}}
		c.run(spec)
		require.Empty(t, launches())
		c.pass(45 * time.Minute)
		c.stop()
		c.lead()
		c.requireQuiet()
		c.powerOff(0)
		require.Equal(t, []string{"00:30map[a:b]"}, launches(), "01:30 was skipped, and stays so")

		c.stop()
		time.Sleep(5 * time.Hour) // in a bubble
		c.lead()
		c.pass(time.Second)
		require.Equal(t, []string{"00:30map[a:b]", "06:30map[a:b]"}, launches())

		spec.Periodic.Overlap = true
		c.run(spec)
		c.pass(time.Hour)
		c.requireStates(jobs.SlotComplete, available, available)
		c.stopAndWait(api.StopOptions{})
		c.requireQuiet()
	})
}

func TestLaunchByWrongClockStopsNoLaterOne(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		setClock := func(ahead time.Duration) {
			c.stop()
			c.Compute.Now = func() time.Time { return time.Now().Add(ahead) }
			c.lead()
			c.pass(time.Minute)
		}
		spec := batchOf(1, api.BatchSpec{})
		spec.Periodic = &api.PeriodicSpec{Cron: "30 * * * *"}
		c.run(spec)
		c.pass(45 * time.Minute)
		setClock(40 * 24 * time.Hour)
		c.powerOff(0) // so a run ends in the future, and another begins there
		c.pass(time.Hour)
		c.powerOff(len(c.slots()) - 1)
		before := len(c.runs())
		require.Greater(t, c.job().LastLaunch, structs.TimeOf(time.Now().Add(time.Hour)))

		setClock(0)
		require.Len(t, c.runs(), before+1, "the launch of 01:30 was missed")
		c.powerOff(len(c.slots()) - 1)
		c.pass(time.Hour)
		require.Len(t, c.runs(), before+2)
	})
}

func TestOrderPassesThroughAGroupWithoutSlots(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		spec := batchOf(1, api.BatchSpec{})
		spec.Groups = append(spec.Groups, spec.Groups[0], spec.Groups[0])
		spec.Groups[1].Name, spec.Groups[1].After, spec.Groups[1].Count = "none", []string{"web"}, new(0)
		spec.Groups[2].Name, spec.Groups[2].After = "zip", []string{"none"}
		c.run(spec)
		c.requireStates(available, jobs.SlotPending)
		c.crash(c.instance(0))
		c.pass(time.Second)
		c.requireStates(jobs.SlotFailed, jobs.SlotFailed)
	})
}

func TestRunsGoInTheOrderOfTheirEndsAndLeaveTheirKeys(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		spec := batchOf(1, api.BatchSpec{})
		spec.Parameterized = &api.ParameterizedSpec{}
		c.run(spec)
		dispatch := func(key string) uint64 {
			run, err := c.Dispatch(c.ctx, alice, "shop", api.DispatchRequest{IdempotencyKey: key})
			require.NoError(t, err)
			c.pass(time.Second)
			return run.Number
		}
		dispatch("long")
		for i := range 23 {
			dispatch(fmt.Sprint("short-", i))
			c.powerOff(len(c.slots()) - 1)
		}
		c.powerOff(0)
		dispatch("")
		require.NotNil(t, jobs.GetRun(c.core.Stale(), shop, 1))
		require.Nil(t, jobs.GetRun(c.core.Stale(), shop, 2))
		require.Equal(t, uint64(2), dispatch("short-0"))

		step := time.Duration(0)
		c.core.Guard = clock.New(func() time.Time { return time.Now().Add(step) }, "")
		step = 48 * time.Hour
		dispatch("")
		require.Equal(t, uint64(2), dispatch("short-0"), "the clock is wrong")
		step = 0
		c.pass(25 * time.Hour)
		dispatch("")
		require.Equal(t, uint64(28), dispatch("short-0"))
	})
}

func TestTimeoutEndsASlotWhoseUserIsGone(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		c.run(batchOf(2, api.BatchSpec{Timeout: "10m", Parallel: new(1)}))
		c.removeUser("alice")
		c.pass(11 * time.Minute)
		c.requireStates(jobs.SlotFailed, jobs.SlotBlocked)
		require.Zero(t, c.live())
		c.pass(11 * time.Minute)
		require.Contains(t, c.slots()[1].Reason, "it could not start within 10m: the job's user")
		require.Equal(t, jobs.RunFailed, c.runs()[0].Status)
	})
}

func TestBuildOnALostHostIsNotRepeated(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		var hosts []structs.HostID
		c.fail = func(op *instances.Operation) string {
			if op.Kind == instances.OpBuild && op.Step == instances.StepImage {
				hosts = append(hosts, op.HostID)
				c.loseHost(op.HostID)
				c.fence(op.HostID)
			}
			return ""
		}
		c.run(batchOf(1, api.BatchSpec{}))
		c.pass(time.Minute)
		c.requireStates(jobs.SlotFailed)
		require.Len(t, hosts, 1)
	})
}

func TestRunFailsWhenItsHostShutsTheGuestDown(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		c.run(batchOf(1, api.BatchSpec{}))
		c.report(c.instance(0), instances.InstanceSync{Power: instances.PowerShutdown, Cut: true})
		c.pass(time.Second)
		c.requireStates(jobs.SlotFailed)
	})
}
