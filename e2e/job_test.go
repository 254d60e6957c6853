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

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/api"
)

// writeJob returns a file with the job shop, whose group web has these lines.
func writeJob(t *testing.T, lines string) string {
	path := filepath.Join(t.TempDir(), "shop.hcl")
	text := fmt.Appendf(nil, "job \"shop\" {\n group \"web\" {\n%s\n}\n}\n", lines)
	require.NoError(t, os.WriteFile(path, text, 0o600))
	return path
}

// awaitSlots waits until the slots of shop are accepted.
func (f *fleet) awaitSlots(what string, accept func([]api.Slot) bool) []api.Slot {
	f.t.Helper()
	return f.awaitSlotsOf("shop", what, accept)
}

func (f *fleet) awaitSlotsOf(job, what string, accept func([]api.Slot) bool) (slots []api.Slot) {
	f.t.Helper()
	eventually(f.t, 3*time.Minute, what, func() error {
		var list struct{ Slots []api.Slot }
		if err := f.native("/v1/jobs/"+job+"/slots", &list); err != nil {
			return err
		}
		if slots = list.Slots; !accept(slots) {
			return fmt.Errorf("the slots are %+v", slots)
		}
		return nil
	})
	return slots
}

func allSlots(count int, state string) func([]api.Slot) bool {
	return func(slots []api.Slot) bool {
		return len(slots) == count && !slices.ContainsFunc(slots, func(s api.Slot) bool { return s.State != state })
	}
}

// requireInstances fails unless the project has exactly the instances of the slots.
func (f *fleet) requireInstances(slots []api.Slot) {
	f.t.Helper()
	var list []struct{ ID string }
	require.NoError(f.t, json.Unmarshal([]byte(f.operate(f.leader(), "instance list -json")), &list))
	var want, got []string
	for _, s := range slots {
		want = append(want, s.InstanceID)
	}
	for _, i := range list {
		got = append(got, i.ID)
	}
	require.ElementsMatch(f.t, want, got)
}

func TestJobSurvivesLeadersAndHosts(t *testing.T) {
	t.Parallel()
	f := newFleet(t, "")
	image, _ := f.prepare(f.cloud, make([]byte, 1<<20))
	f.stock(f.leader()).run("flavor", "create", "--ram", "64", "--disk", "1", "small") // a job is no administrator
	path := writeJob(t, fmt.Sprintf("count = 8\nflavor = \"small\"\nimage = %q", image))
	var slots []api.Slot
	for _, change := range []struct {
		command string
		count   int
	}{{"job run -detach " + path, 8}, {"job scale -detach shop 3", 3}, {"job scale -detach shop 10", 10}} {
		leader := f.leader()
		f.operate(leader, change.command)
		leader.restart()
		slots = f.awaitSlots(change.command, allSlots(change.count, "available"))
		f.requireInstances(slots)
	}

	lost := f.hostOf(slots[0])
	lost.kill()
	lost.killPlugins()
	f.awaitSlots("a slot is lost", func(s []api.Slot) bool { return strings.Contains(s[0].Reason, "not fenced") })
	f.operate(f.leader(), "host fence -confirm-off "+lost.name)
	moved := f.awaitSlots("all have moved", allSlots(10, "available"))
	require.NotEqual(t, lost.name, moved[0].Host)
	require.Equal(t, slots[0].InstanceID, moved[0].InstanceID)
	f.operate(f.leader(), "job stop -purge shop")
	f.requireInstances(nil)
}

func TestJobOfRealGuests(t *testing.T) {
	t.Parallel()
	f := newSite(t, 1, 1)
	s := f.stock(f.servers[0])
	s.quick = true
	key := f.prepareGuests(s)
	f.operate(f.servers[0], "job run "+writeJob(t, `flavor = "small"
		image = "guest"
		key = "k"
		root_volume = 1
		user_data = "#!/bin/sh\necho {{slot.name}} >/tmp/slot\n"
		network "red" {}
		repair { delay = "1s" }`))
	first := f.awaitSlots("the first instance", allSlots(1, "available"))[0]
	waitBooted(s, "shop-web-0", "")
	guest := f.floatingIP(s, "shop-web-0", key)
	require.Equal(t, "shop-web-0", guest.run("cat /tmp/slot"))

	const bootID = "cat /proc/sys/kernel/random/boot_id"
	boot := guest.run(bootID)
	_, _ = guest.try("sync; poweroff -f >/dev/null 2>&1 </dev/null &")
	eventually(t, 5*time.Minute, "the guest is started again", func() error {
		if now, err := guest.try(bootID); err != nil || now == boot {
			return fmt.Errorf("its boot is %q: %v", now, err)
		}
		return nil
	})

	s.run("server", "delete", "shop-web-0")
	second := f.awaitSlots("a second instance", func(slots []api.Slot) bool {
		return slots[0].InstanceID != first.InstanceID && slots[0].State == "available"
	})[0]
	require.Equal(t, first.Addresses, second.Addresses)
	waitBooted(s, "shop-web-0", "")
	require.Equal(t, "shop-web-0", guest.run("cat /tmp/slot"), "the floating IP stays with the port")
	f.operate(f.servers[0], "job stop -purge shop")
	f.requireInstances(nil)
}
