//go:build e2e

package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/api"
)

// example returns a job file that the releases run too. Its images bring their programs.
func example(name string) string { return "released-jobs/" + name + ".hcl" }

// changedExample returns a copy of an example in which each old text is replaced by the new one after it.
func changedExample(t *testing.T, name string, oldNew ...string) string {
	text, err := os.ReadFile(example(name))
	require.NoError(t, err)
	for pair := range slices.Chunk(oldNew, 2) {
		require.Contains(t, string(text), pair[0])
	}
	path := filepath.Join(t.TempDir(), name+".hcl")
	require.NoError(t, os.WriteFile(path, []byte(strings.NewReplacer(oldNew...).Replace(string(text))), 0o600))
	return path
}

// configure adds a configuration file to an agent that has not started.
func (a *agent) configure(text string) {
	path := filepath.Join(a.dir, fmt.Sprint("more-", len(a.args), ".hcl"))
	require.NoError(a.t, os.WriteFile(path, []byte(text), 0o600))
	a.args = append(a.args, "-config", path)
}

// prepareExamples creates what the examples name, except for images. The flavors are small.
func (f *fleet) prepareExamples() *stock {
	s := f.stock(f.servers[0])
	s.quick = true
	for _, line := range []string{
		"flavor create --ram 128 --disk 1 m1.small", "flavor create --ram 128 --disk 1 m1.medium",
		"flavor create --ram 128 --disk 1 m1.large",
		"network create private",
		"subnet create --network private --subnet-range 10.1.0.0/24 --allocation-pool start=10.1.0.2,end=10.1.0.99 " +
			"private",
		"security group create web", "security group rule create --protocol tcp --dst-port 80 web",
		"security group create db", // checks need no rule
		"volume type create --property kilonova:copies=2 double",
	} {
		s.run(strings.Fields(line)...)
	}
	return s
}

// job runs `kilonova job` once, and returns its output if it has the exit code.
func (f *fleet) job(code int, line string) string {
	f.t.Helper()
	cmd := f.adminCommand(f.leader(), strings.Fields("job "+line)...)
	out, err := cmd.CombinedOutput()
	require.Equal(f.t, code, cmd.ProcessState.ExitCode(), "job %s: %v\n%s", line, err, out)
	return string(out)
}

// requireVersion wants that the job has only these slots, and that they are available with a version.
func (f *fleet) requireVersion(job string, count int, version uint64) []api.Slot {
	f.t.Helper()
	return f.awaitSlotsOf(job, fmt.Sprint("version ", version), func(slots []api.Slot) bool {
		return allSlots(count, "available")(slots) &&
			!slices.ContainsFunc(slots, func(s api.Slot) bool { return s.Version != version })
	})
}

// countBy returns the number of slots for each key.
func countBy(slots []api.Slot, key func(api.Slot) string) map[string]int {
	counts := map[string]int{}
	for _, s := range slots {
		counts[key(s)]++
	}
	return counts
}

// control gives an order to the fake driver of a client.
func (a *agent) control(action, instance string) {
	file, err := os.OpenFile(controlFile(a), os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	require.NoError(a.t, err)
	require.NoError(a.t, json.NewEncoder(file).Encode(map[string]string{"action": action, "instance": instance}))
	require.NoError(a.t, file.Close())
}

func (f *fleet) hostOf(s api.Slot) *agent {
	return f.clients[slices.IndexFunc(f.clients, func(a *agent) bool { return a.name == s.Host })]
}

// newJobFleet starts three fake hosts in two zones, with what the examples name. The third one does not
// resume its guests.
func newJobFleet(t *testing.T) (*fleet, *stock) {
	f := fleetSpec{clients: 3, lease: 20 * time.Second, server: steadyLeader, controlled: true,
		clientBlock: func(i int) string {
			return fmt.Sprintf("drivers = [\"fake\"]\n resume_guests_state_on_host_boot = %t\n", i != 3)
		},
		clientFile: func(int) string { return "" },
		each: func(a *agent) {
			if a.name == "client-3" {
				a.configure(`zone = "east"`)
			}
		}}.start(t)
	for _, name := range []string{"shop-41", "shop-42", "postgres-17", "reports"} {
		f.prepareNamed(f.cloud, make([]byte, 1<<20), name)
	}
	return f, f.prepareExamples()
}

func TestJobExamples(t *testing.T) {
	t.Parallel()
	f, s := newJobFleet(t)
	f.job(0, "run -detach "+example("pg"))
	f.job(0, "run "+example("report"))
	f.job(0, "dispatch -detach report")
	f.job(0, "run "+example("shop"))
	web := f.requireVersion("shop", 4, 1)
	assert.Equal(t, 2, countBy(web, func(s api.Slot) string { return s.Host })["client-3"], "half are in its zone")
	db := f.requireVersion("pg", 3, 1)
	assert.Len(t, countBy(db, func(s api.Slot) string { return s.Host }), 3)

	sum := f.awaitSlotsOf("report", "the guest runs", allSlots(1, "available"))[0]
	f.hostOf(sum).control("guest_power_off", sum.InstanceID)
	f.awaitSlotsOf("report", "the run has ended", allSlots(1, "complete"))

	s.run("server", "set", "--property", "fake_check=fail", "pg-db-1")
	out := f.job(1, "run -var image=shop-42 "+changedExample(t, "shop", "update { canary = 1 }",
		"metadata = { fake_check = \"fail\" }\nupdate {\ncanary = 1\nhealthy_deadline = \"11s\"\n}"))
	require.Contains(t, out, "check ready: its metadata has fake_check=fail")
	for i, now := range f.requireVersion("shop", 4, 3) {
		require.Equal(t, web[i].InstanceID, now.InstanceID)
	}

	db = f.awaitSlotsOf("pg", "a check fails", func(slots []api.Slot) bool { return slots[1].State == "unhealthy" })
	require.Equal(t, "check sql: its metadata has fake_check=fail", db[1].Reason)
	s.run("server", "unset", "--property", "fake_check", "pg-db-1")
	f.requireVersion("pg", 3, 1)
}

// TestBatchGuestsEnd has guests that end at once, and guests that their hosts lose in three ways.
func TestBatchGuestsEnd(t *testing.T) {
	t.Parallel()
	f, _ := newJobFleet(t)
	f.job(0, "run "+changedExample(t, "report", `network "private" {}`, "count = 9\nmetadata = { fake_run = \"0s\" }"))
	f.job(0, "dispatch report")

	f.job(0, "run "+changedExample(t, "report", `"report"`, `"lost"`, `network "private" {}`,
		"count = 3\non_partition = \"keep\"\nspread \"host\" { max = 1 }"))
	f.job(0, "dispatch -detach lost")
	want := map[string]string{}
	for _, slot := range f.awaitSlotsOf("lost", "the guests run", allSlots(3, "available")) {
		a := f.hostOf(slot)
		if want[slot.Name] = "its guest has lost its power"; a == f.clients[0] {
			a.control("host_power_loss", "")
			eventually(t, time.Minute, "the driver is unhealthy", func() error {
				if out := f.operate(f.leader(), "host status "+a.name); !strings.Contains(out, "lost power") {
					return fmt.Errorf("the host is %s", out)
				}
				return nil
			})
			a.control("host_power_on", "")
			continue
		}
		if a == f.clients[1] {
			want[slot.Name] = "its host stopped it at the end of a lease, or has rebooted"
		}
		a.kill()
		a.killPlugins()
		a.control("guest_power_off", slot.InstanceID) // after a reboot, a hypervisor knows no reason
		boots, _ := filepath.Glob(filepath.Join(a.dir, "client", "*.boot"))
		require.Len(t, boots, 1)
		require.NoError(t, os.WriteFile(boots[0], []byte("an earlier boot"), 0o600))
		a.start()
	}
	for _, slot := range f.awaitSlotsOf("lost", "the run has ended", allSlots(3, "failed")) {
		require.Equal(t, want[slot.Name], slot.Reason)
	}
	f.requireInstances(nil)
}
