package redfish

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/drivers/redfish/testbmc"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

const online = "Enabled"

// layout is the storage that a BMC names, and the number of disks that the medium sees.
type layout struct {
	drives  []string
	volumes [][]int
	seen    int
}

func (l *lab) arrange(s layout) {
	l.set("disk_serial", testbmc.DiskSerial)
	l.bmc.SetHardware(testbmc.Hardware{CPUs: testbmc.CPUs, MemoryMiB: testbmc.MemoryMiB, Drives: s.drives,
		Volumes: s.volumes})
	l.machine.with(func() { l.machine.disks = s.seen })
}

func TestWipeFailsIfDataMayBeLeft(t *testing.T) {
	t.Parallel()
	one, two := []string{online}, []string{online, online}
	raid := layout{two, [][]int{{0, 1}}, 1}
	for name, c := range map[string]struct {
		before, after layout
		why           string
		curable       bool // by the setting disks
	}{
		"unconfigured drive":    {raid, layout{[]string{online, "StandbyOffline"}, [][]int{{0}}, 1}, "/Bay1", false},
		"spare":                 {raid, layout{[]string{online, "StandbySpare"}, [][]int{{0}}, 1}, "/Bay1", false},
		"failed member":         {raid, layout{[]string{online, "Disabled"}, raid.volumes, 1}, "/Bay1", false},
		"drive beside a volume": {raid, layout{two, [][]int{{0}}, 1}, "sees 1 of 2", false},
		"smaller volume":        {raid, layout{one, [][]int{{0}}, 1}, "have shrunk", true},
		"unknown members":       {raid, layout{two, [][]int{{}}, 1}, "does not say", true},
		"no storage":            {raid, layout{nil, nil, 1}, "names no disk", true},
		"lost drive":            {layout{two, nil, 2}, layout{[]string{online, "Absent"}, nil, 1}, "sees 1 of 2", true},
		"lost unnamed drive":    {layout{one, nil, 2}, layout{one, nil, 1}, "sees 1 of 2", true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			l := newLabOf(t, testbmc.Profiles["hpe"])
			l.arrange(c.before)
			l.start().await("available")
			spec := l.spec("image")
			_, err := l.d.Create(t.Context(), spec)
			require.NoError(t, err)
			l.arrange(c.after)
			l.start().destroy(spec)
			require.Contains(t, l.await("clean failed").Checks[0].Text, c.why)

			l.set("disks", 1)
			if !c.curable {
				require.Contains(t, l.start().await("clean failed").Checks[0].Text, c.why)
				l.arrange(c.before)
			}
			l.start().await("available")
		})
	}
}

func TestReleasedMediumWipesAgainForMoreDisks(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	l.machine.released = true
	l.arrange(layout{[]string{online, online}, nil, 2})
	l.start().await("available")
	l.machine.with(func() { require.Equal(t, 2, l.machine.boots) })
}

func TestSettingsSupplyTheInventory(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	l.bmc.SetHardware(testbmc.Hardware{})
	require.Contains(t, l.start().await("clean failed").HealthDescription, "cpus and memory_mib")
	for key, value := range map[string]int{"cpus": 3, "memory_mib": 700, "disk_gib": 9, "disks": 1} {
		l.set(key, value)
	}
	require.NoError(t, l.configure())
	f := l.await("available")
	require.True(t, f.Healthy, f.HealthDescription)
	require.Equal(t, driver.Inventory{VCPUs: 3, MemoryMiB: 700, DiskGiB: 9}, f.Inventory)
}

func TestReleasedRecords(t *testing.T) {
	t.Parallel()
	const (
		available = `"stage":"available"`
		reported  = `"stage":"cleaning","job":{"token":"T","slot":2200,"begun":true,"result":"ok"}`
		active    = `"stage":"active","guest":{"instance_id":"i1","operation_id":"create","generation":1,"vcpus":1,` +
			`"memory_mib":256,"finished":true}`
	)
	for name, c := range map[string]struct {
		maker, record string
		wipes         int
	}{
		"available":                 {"standard", available, 0},
		"available, without disks":  {"hpe", available, 1},
		"wipe that was not checked": {"standard", reported, 1},
		"stopped instance":          {"hpe", active, 1},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			l := newLabOf(t, testbmc.Profiles[c.maker])
			text := fmt.Appendf(nil, `{"system":%q,%s}`, l.bmc.UUID(), c.record)
			require.NoError(t, os.WriteFile(filepath.Join(l.dir, "machines", "m1", "record.json"), text, 0o600))
			l.start()
			if c.record == active {
				l.await("active")
				spec := l.spec("")
				require.NoError(t, l.d.Start(t.Context(), &spec.InstanceRef))
				require.Equal(t, "old data", l.machine.content())
				l.destroy(spec)
			}
			f := l.await("available")
			require.True(t, f.Healthy, f.HealthDescription)
			l.machine.with(func() { require.Equal(t, c.wipes, l.machine.boots) })
		})
	}
}
