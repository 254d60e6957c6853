package job

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/blob/objectstore"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/objects"
	"github.com/kilonova-cloud/kilonova/nomadlike/guestdata"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
	"github.com/kilonova-cloud/kilonova/server/compute"
)

func withCommand(spec *api.JobSpec, command string, files ...api.FileSpec) *api.JobSpec {
	spec.Groups[0].Command, spec.Groups[0].Files = api.ShellCommand(command), files
	return spec
}

// withRunners gives the cloud current agents and an object store. The output of each command is its text.
func withRunners(t *testing.T, test func(*testing.T, *cloud)) {
	inCloud(t, func(t *testing.T, c *cloud) {
		c.stop()
		var err error
		c.Objects, err = objectstore.New(objectstore.Config{ID: "s", Dir: t.TempDir()}, c.core)
		require.NoError(t, err)
		c.Output = func(_ context.Context, ins *instances.Instance, _ int64) (*jobs.Output, error) {
			rd := c.core.Stale()
			if instances.GetHost(rd, ins.HostID).Status != instances.HostUp {
				return nil, errors.New("no answer")
			}
			text := commandText(jobs.SlotOf(rd, ins.ID).Spec(rd).Program.Command)
			return &jobs.Output{Data: []byte(text), End: int64(len(text))}, nil
		}
		c.core.Console = func(*instances.Instance, int) ([]byte, error) { return []byte("console"), nil }
		c.lead()
		test(t, c)
	})
}

func (c *cloud) logOf(slot string, o api.LogOptions) string {
	l, err := c.Log(c.ctx, alice, "shop", slot, o)
	require.NoError(c.t, err)
	return l.Output
}

func TestProgramChangesInPlaceWithinTheBudget(t *testing.T) {
	withRunners(t, func(t *testing.T, c *cloud) {
		c.run(shopOf(3))
		require.Equal(t, 3, c.plan(alice, withCommand(shopOf(3), "one")).Groups[0].Replace, "the first use")
		c.run(withCommand(shopOf(3), "one"))
		c.pass(2 * time.Minute)
		c.requireStates(available, available, available)
		before := c.instance(2)
		c.requireQuiet()

		for command, reason := range map[string]string{"false": "exited with code 1", "silent": "needs cloud-init"} {
			require.Equal(t, 3, c.plan(alice, withCommand(shopOf(3), command)).Groups[0].InPlace)
			c.run(withCommand(shopOf(3), command))
			c.requireStates(available, available, jobs.SlotStarting)
			failed := c.job().Version
			c.pass(6 * time.Minute)
			c.requireStates(available, available, available)
			require.Contains(t, jobs.GetDeployment(c.core.Stale(), shop, failed).Reason, reason)
			require.Equal(t, command, c.logOf("shop-web-2", api.LogOptions{Version: failed}))
			require.Equal(t, "console", c.logOf("shop-web-2", api.LogOptions{Version: failed, Console: true}))
			require.Equal(t, "one", c.logOf("shop-web-2", api.LogOptions{}))
		}

		next := withCommand(shopOf(3), "two")
		next.Groups[0].Update.Canary = 1
		next.Groups[0].Budget = &api.BudgetSpec{MaxUnavailable: "0", MaxSurge: "1"}
		require.Equal(t, 1, c.plan(alice, next).Groups[0].Extra)
		c.run(next)
		c.pass(time.Minute)
		require.Equal(t, []string{"web"}, c.deployment().Canaries)
		require.Equal(t, "one", c.logOf("shop-web-2", api.LogOptions{}))
		require.NoError(t, c.Order(c.ctx, alice, "shop", jobs.Promote, 0))
		c.pass(time.Minute)
		require.Equal(t, jobs.DeploymentSuccessful, c.deployment().Status)
		require.Equal(t, before, c.instance(2))
		c.requireQuiet()

		require.NoError(t, c.Stop(c.ctx, alice, "shop", api.StopOptions{Purge: true}))
		c.pass(time.Minute)
		require.Zero(t, objects.BlobCount(c.core.Stale()))
	})
}

func TestResultOfACommandWaitsForItsOutput(t *testing.T) {
	withRunners(t, func(t *testing.T, c *cloud) {
		c.run(withCommand(batchOf(3, api.BatchSpec{}), "sum"))
		c.powerOff(0)
		require.Equal(t, "its guest has reported no exit code", c.slots()[0].Reason)
		ins := c.instance(1)
		c.setHost(ins.HostID, instances.HostSuspect)
		propose(c, commands.JobExit, &commands.ExitRequest{InstanceID: ins.ID, Code: 127})
		c.pass(time.Minute)
		require.False(t, c.slots()[1].Ended())
		c.setHost(ins.HostID, instances.HostUp)
		c.pass(runnerDeadline)
		require.Equal(t, "its command has exited with code 127", c.slots()[1].Reason)
		require.Equal(t, jobs.RunnerIsSilent, c.slots()[2].Reason)
		require.Equal(t, "um", c.logOf("shop-web-1-1", api.LogOptions{InstanceID: string(ins.ID), Offset: 1}))
		require.Nil(t, c.slots()[1].Log)
	})
}

func TestVersionsOfASecret(t *testing.T) {
	withRunners(t, func(t *testing.T, c *cloud) {
		spec := withCommand(shopOf(1), "serve", api.FileSpec{Path: "/db", Secret: "db"})
		require.ErrorContains(t, c.submit(alice, spec), `no secret "db"`)
		requireValue := func(want string) {
			t.Helper()
			c.pass(time.Second)
			p, err := guestdata.ProgramOf(c.core.Stale(), c.instance(0))
			require.NoError(t, err)
			require.Contains(t, string(p.Archive), want)
			require.NotContains(t, string(jobs.CurrentVersion(c.core.Stale(), c.job()).Source), want)
		}
		require.NoError(t, c.PutSecret(c.ctx, alice, "db", []byte("value-1")))
		c.run(spec)
		require.NoError(t, c.PutSecret(c.ctx, alice, "db", []byte("value-2")))
		requireValue("value-1")
		require.NoError(t, c.Service.Renew(c.ctx, alice, "shop", "db"))
		requireValue("value-2")
		require.False(t, c.plan(alice, spec).Changed)
		require.NoError(t, c.Revert(c.ctx, alice, "shop", api.RevertRequest{Version: 1}))
		requireValue("value-1")
		require.ErrorContains(t, c.DeleteSecret(c.ctx, alice, "db"), "used by job shop")

		c.run(withCommand(shopOf(1), "serve"))
		require.NoError(t, c.DeleteSecret(c.ctx, alice, "db"))
		require.NoError(t, c.PutSecret(c.ctx, alice, "db", []byte("value-3")))
		require.ErrorContains(t, c.Revert(c.ctx, alice, "shop", api.RevertRequest{Version: 1}), "version 1 of secret db is gone")

		require.Error(t, c.PutSecret(c.ctx, alice, "db", make([]byte, jobs.MaxSecretBytes+1)))
		for i := range jobs.MaxSecrets - 1 {
			require.NoError(t, c.PutSecret(c.ctx, alice, fmt.Sprint(i), []byte("x")))
		}
		require.ErrorContains(t, c.PutSecret(c.ctx, alice, "more", []byte("x")), "the limit")
	})
}

func TestOldValuesOfSecretsCount(t *testing.T) {
	withRunners(t, func(t *testing.T, c *cloud) {
		put := func(name string, fill byte) error {
			return c.PutSecret(c.ctx, alice, name, bytes.Repeat([]byte{fill}, jobs.MaxSecretBytes))
		}
		for i := range jobs.MaxSecrets - 2 {
			require.NoError(t, put(fmt.Sprint(i), 0))
		}
		for value := range byte(2) {
			require.NoError(t, put("db", value))
			c.run(withCommand(shopOf(0), "serve", api.FileSpec{Path: "/db", Secret: "db"}))
		}
		require.ErrorContains(t, put("db", 2), "with the old values")
		require.NoError(t, put("0", 1), "no job keeps the value that this replaces")
		require.NoError(t, c.DeleteSecret(c.ctx, alice, "0"))
		require.NoError(t, put("db", 2))
	})
}

func TestChangedLinesAreForMembers(t *testing.T) {
	withRunners(t, func(t *testing.T, c *cloud) {
		for _, word := range []string{"apples", "pears"} {
			spec := withCommand(shopOf(0), "serve", api.FileSpec{Path: "/a", Content: new("same\n" + word)})
			spec.Groups[0].Env = map[string]string{"name": "pw-" + word}
			spec.Source = &api.JobSource{Sensitive: []string{SensitiveHash("pw-" + word)}}
			c.run(spec)
		}
		old, v := jobs.GetVersion(c.core.Stale(), shop, 1), jobs.GetVersion(c.core.Stale(), shop, 2)
		changes := Changes(alice, old, v)
		require.Equal(t, api.JobChange{Group: "web", Attribute: "env.name", Old: "(sensitive)", New: "(sensitive)",
			Class: "in-place"}, changes[0])
		require.Equal(t, "-apples\n+pears\n", changes[1].Diff)
		reader := alice
		reader.Roles = []string{"reader"}
		require.NotContains(t, fmt.Sprint(Changes(reader, old, v), string(v.Source)), "pears")
		require.ErrorContains(t, c.submit(alice, new(Source(v))), "this is the hash")
	})
}

func TestSlotNamesDoNotCollide(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		submit := func(spec *api.JobSpec, job, group string) error {
			spec.Name, spec.Groups[0].Name = job, group
			return c.submit(alice, spec)
		}
		require.NoError(t, submit(batchOf(0, api.BatchSpec{}), "a", "b-c"))
		require.ErrorContains(t, submit(batchOf(0, api.BatchSpec{}), "a-b", "c"), "of group b-c of job a")
		require.ErrorContains(t, submit(shopOf(0), "a-b", "c-1"), "of group b-c of job a")
		require.NoError(t, submit(shopOf(0), "a-b", "c-d"))
	})
}

func TestMistakesInAProgram(t *testing.T) {
	t.Parallel()
	for group, want := range map[string]string{
		`"command": " "`:                                        "the command is empty",
		`"command": ["a\u0000"]`:                                "NUL",
		`"env": {"A": "b"}`:                                     "env needs a command",
		`"user": "a"`:                                           "user needs a command",
		`"command": "a", "user": "-a"`:                          "invalid user",
		`"command": "a", "env": {"A=B": ""}`:                    "invalid name",
		`"command": "a", "env": {"KILONOVA_JOB": ""}`:           "the cluster sets",
		`"command": "a", "networks": []`:                        "needs a network",
		`"files": [{"path": "/a/../b", "secret": "a"}]`:         "invalid path",
		`"files": [{"path": "/a"}]`:                             "either content or secret",
		`"files": [{"path": "/a", "secret": "a", "mode": "8"}]`: "invalid mode",
		`"files": [{"path": "/a", "secret": "a"}, {"path": "/a/b", "secret": "a"}]`: "another block",
	} {
		spec := shopOf(1)
		require.NoError(t, json.Unmarshal([]byte("{"+group+"}"), &spec.Groups[0]))
		require.ErrorContains(t, Validate(spec), want)
	}
}

func TestInterruptedRunsKeepTheirOutput(t *testing.T) {
	withRunners(t, func(t *testing.T, c *cloud) {
		c.run(withCommand(batchOf(2, api.BatchSpec{}), "sum"))
		ins := c.instance(0)
		require.NoError(t, c.Compute.Rebuild(c.ctx, alice, ins.ID, compute.RebuildSpec{ImageID: nextID}))
		_, err := guestdata.ProgramOf(c.core.Stale(), ins)
		require.Error(t, err, "its command would run again")
		c.pass(time.Minute)
		require.Contains(t, c.slots()[0].Reason, "was rebuilt")
		require.NoError(t, c.Stop(c.ctx, alice, "shop", api.StopOptions{}))
		c.pass(time.Minute)
		require.Equal(t, "sum", c.logOf("shop-web-1-1", api.LogOptions{}))
	})
}

func TestRevertedResizeEndsTheAttempt(t *testing.T) {
	withRunners(t, func(t *testing.T, c *cloud) {
		c.run(withCommand(batchOf(1, api.BatchSpec{}), "sum"))
		ins := c.instance(0)
		require.NoError(t, c.Compute.Resize(c.ctx, alice, ins.ID, "4", ""))
		c.pass(time.Second)
		c.stop() // the report below comes before the next turn
		require.NoError(t, c.Compute.RevertResize(c.ctx, alice, ins.ID))
		host := instances.GetHost(c.core.Stale(), c.instance(0).HostID)
		propose(c, commands.JobHealth, &commands.HealthRequest{HostID: host.ID, Epoch: host.Epoch,
			Reports: []commands.HealthReport{{InstanceID: ins.ID}}})
		_, err := guestdata.ProgramOf(c.core.Stale(), ins)
		require.Error(t, err, "the disk from before the resize does not know that the command has started")
		c.lead()
		c.pass(time.Minute)
		require.Contains(t, c.slots()[0].Reason, "resize was reverted")
	})
}

func TestLogOfAShelvedRunIsMarkedAsMissing(t *testing.T) {
	withRunners(t, func(t *testing.T, c *cloud) {
		c.run(withCommand(batchOf(1, api.BatchSpec{}), "sum"))
		require.NoError(t, c.Compute.Shelve(c.ctx, alice, c.instance(0).ID))
		c.pass(time.Minute)
		_, err := c.Log(c.ctx, alice, "shop", "shop-web-1-0", api.LogOptions{})
		require.ErrorContains(t, err, "is shelved")
		c.pass(runnerDeadline)
		require.Contains(t, c.logOf("shop-web-1-0", api.LogOptions{}), "could not be kept")
	})
}

func TestWindowsGetsNoProgram(t *testing.T) {
	withRunners(t, func(t *testing.T, c *cloud) {
		propose(c, images.ImageUpsert, &images.ImageUpsertRequest{Create: true, Image: images.Image{
			ID: "00000000-0000-4000-8000-0000000000aa", Name: "windows", Status: images.ImageActive, Size: 1,
			Visibility: "public", DiskFormat: "raw", Properties: map[string]string{"os_type": "Windows"}}})
		spec := withCommand(shopOf(1), "serve")
		spec.Groups[0].Image = "windows"
		require.ErrorContains(t, c.submit(alice, spec), "need Linux")
	})
}

func TestOldestLogsMakeRoom(t *testing.T) {
	withRunners(t, func(t *testing.T, c *cloud) {
		c.run(withCommand(shopOf(0), "serve"))
		keep := func(name string, age structs.Time, mib int64) (kept []string) {
			w, err := c.Objects.Create(c.ctx, 1)
			require.NoError(t, err)
			defer w.Close()
			_, err = w.Write([]byte(name))
			require.NoError(t, err)
			data, err := w.Spread(c.ctx)
			require.NoError(t, err)
			data.Size = mib << 20
			propose(c, jobs.LogKeep, &jobs.KeptLog{Key: shop, Version: 1, Slot: name, Data: data,
				InstanceID: structs.InstanceID(name), CreatedAt: c.Compute.Time() - age})
			for l := range jobs.KeptLogs(c.core.Stale(), shop) {
				kept = append(kept, l.Slot)
			}
			return kept
		}
		keep("b", 3, 512)
		require.Equal(t, []string{"a", "b"}, keep("a", 2, 512))
		require.Equal(t, []string{"a", "c"}, keep("c", 1, 1))
		require.EqualValues(t, 2, objects.BlobCount(c.core.Stale()))
	})
}

func TestSilentRunnerCausesNoRepair(t *testing.T) {
	withRunners(t, func(t *testing.T, c *cloud) {
		c.run(withCommand(shopOf(1), "silent"))
		ins := c.instance(0)
		report := commands.HealthReport{InstanceID: ins.ID, Boot: c.slots()[0].Health.Boot,
			Failure: jobs.RunnerIsSilent}
		propose(c, commands.JobHealth, &commands.HealthRequest{HostID: ins.HostID,
			Epoch: instances.GetHost(c.core.Stale(), ins.HostID).Epoch, Reports: []commands.HealthReport{report}})
		c.pass(time.Hour)
		c.requireStates(jobs.SlotUnhealthy)
		require.Equal(t, ins, c.instance(0))
	})
}

func TestRenewalLeavesDriftAlone(t *testing.T) {
	withRunners(t, func(t *testing.T, c *cloud) {
		require.NoError(t, c.PutSecret(c.ctx, alice, "db", []byte("1")))
		c.run(withCommand(shopOf(1), "serve", api.FileSpec{Path: "/db", Secret: "db"}))
		_, err := c.Compute.ReplaceTags(c.ctx, alice, c.instance(0).ID, []string{"quarantine"})
		require.NoError(t, errors.Join(err, c.PutSecret(c.ctx, alice, "db", []byte("2"))))
		require.ErrorContains(t, c.Service.Renew(c.ctx, alice, "shop", "db"), "differ from the job's file")
	})
}
