package redfish

import (
	"crypto/rand"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stmcginnis/gofish/schemas"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/drivers/redfish/testbmc"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

const online = "Enabled"

// layout is the storage that a BMC names, with drives of 100 GiB, and the disks that the medium sees.
type layout struct {
	drives    []string
	volumes   []testbmc.Volume
	seen, gib int
}

func volume(raidType string, gib int, drives ...int) []testbmc.Volume {
	return []testbmc.Volume{{RAIDType: raidType, GiB: gib, Drives: drives}}
}

func (l *lab) arrange(s layout) {
	l.set("disk_serial", testbmc.DiskSerial)
	l.bmc.SetHardware(testbmc.Hardware{CPUs: testbmc.CPUs, MemoryMiB: testbmc.MemoryMiB, Drives: s.drives,
		DriveGiB: 100, Volumes: s.volumes})
	l.machine.with(func() { l.machine.disks, l.machine.gib = s.seen, s.gib })
}

// use gives the machine to a user who leaves it with another layout.
func (l *lab) use(after layout) {
	l.start().await("available")
	spec := l.spec("image")
	spec.InstanceID = rand.Text()
	_, err := l.d.Create(l.t.Context(), spec)
	require.NoError(l.t, err)
	l.arrange(after)
	l.start().destroy(spec)
}

func (l *lab) wipeFailure() string { return l.await("clean failed").Checks[0].Text }

func TestWipeFailsIfDataMayBeLeft(t *testing.T) {
	t.Parallel()
	two := []string{online, online}
	mirror, first := volume("RAID1", 99, 0, 1), volume("RAID0", 99, 0)
	backlinked := []testbmc.Volume{{RAIDType: "RAID1", GiB: 50, Drives: []int{0, 1}, Backlinks: true}}
	for name, c := range map[string]struct {
		after   layout
		why     string
		curable bool // by the setting disks
	}{
		"unconfigured drive":    {layout{[]string{online, "StandbyOffline"}, first, 1, 99}, "/Bay1", false},
		"spare":                 {layout{[]string{online, "StandbySpare"}, first, 1, 99}, "/Bay1", false},
		"failed member":         {layout{[]string{online, "Disabled"}, mirror, 1, 99}, "/Bay1", false},
		"drive beside a volume": {layout{two, first, 1, 199}, "sees 1 of 2", false},
		"another disk instead":  {layout{two, first, 2, 120}, "has erased", false},
		"smaller volume":        {layout{two, volume("RAID1", 50, 0, 1), 1, 50}, "outside of volumes", false},
		"stripe of equal size":  {layout{two, volume("RAID0", 99, 0, 1), 1, 99}, "outside of volumes", false},
		"links from drives":     {layout{two, backlinked, 1, 50}, "outside of volumes", false},
		"unknown members":       {layout{two, volume("RAID1", 99), 1, 99}, "does not say", true},
		"unknown level":         {layout{two, volume("", 99, 0, 1), 1, 99}, "does not say", true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			l := newLabOf(t, testbmc.Profiles["hpe"])
			l.arrange(layout{two, mirror, 1, 99})
			l.use(c.after)
			require.Contains(t, l.wipeFailure(), c.why)

			l.set("disks", 1)
			if !c.curable {
				require.Contains(t, l.start().wipeFailure(), c.why)
				l.arrange(layout{two, append(volume("RAID1", 40, 0, 1), volume("RAID1", 59, 0, 1)...), 2, 99})
			}
			l.start().await("available")
		})
	}
}

func TestLostDiskFailsTheWipe(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	l.arrange(layout{[]string{online}, nil, 2, 200})
	l.use(layout{[]string{online}, nil, 1, 100})
	require.Contains(t, l.wipeFailure(), "sees 1 of 2")
}

func TestResizedDisksNeedAcceptance(t *testing.T) {
	t.Parallel()
	two, lost := layout{[]string{online, online}, nil, 2, 200}, layout{[]string{online, "Absent"}, nil, 1, 100}
	for name, c := range map[string]struct {
		before, after layout
		released      bool
	}{
		"lost drive":             {two, lost, false},
		"released medium":        {two, lost, true},
		"smaller unnamed volume": {layout{seen: 1, gib: 100}, layout{seen: 1, gib: 99}, false},
		"larger unnamed volume":  {layout{seen: 1, gib: 100}, layout{seen: 1, gib: 101}, false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			l := newLab(t)
			l.machine.released = c.released
			l.set("disks", 1)
			l.set("disk_gib", 1)
			l.arrange(c.before)
			l.use(c.after)
			_, file, found := strings.Cut(l.wipeFailure(), "create the file ")
			require.True(t, found)
			require.Contains(t, l.start().wipeFailure(), "the disks have changed")
			require.NoError(t, os.WriteFile(file, nil, 0o600))
			l.use(c.after)
			l.await("available")
			require.NoFileExists(t, file)
		})
	}
}

func TestUnmeasuredDisksFailTheWipe(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	l.machine.released = true
	l.arrange(layout{seen: 1})
	require.Contains(t, l.start().wipeFailure(), "names no disk (want the setting disks")
	l.set("disks", 1)
	require.Contains(t, l.start().wipeFailure(), "want a medium of this release")
}

func TestDataDrives(t *testing.T) {
	t.Parallel()
	for level, want := range map[schemas.RAIDType]float64{"RAID0": 12, "RAID10": 6, "RAID10Triple": 4, "RAID5": 11,
		"RAID6": 10, "RAID6TP": 9, "RAID50": 10, "RAID60": 8, "": 0} {
		require.Equal(t, want, dataDrives(&schemas.Volume{RAIDType: level, MediaSpanCount: new(6)}, 12), level)
	}
	require.Zero(t, dataDrives(&schemas.Volume{RAIDType: "RAID50"}, 12))
}

func TestOnlyTheFirstBootReportsAWipe(t *testing.T) {
	t.Parallel()
	for _, report := range []string{"result", "another-boot/result", "another-boot/begin"} {
		l := newLab(t)
		l.machine.stalled = "result"
		l.start()
		require.Eventually(t, func() bool {
			r, _ := l.d.current()
			return r.Job.Begun
		}, time.Minute, 5*time.Millisecond)
		l.start()
		send(t.Context(), http.MethodPost, strings.Replace(l.bmc.Image(), mediumFile, report, 1), resultOK)
		require.Contains(t, l.wipeFailure(), "has restarted")
		require.False(t, l.machine.Running())
	}
}

func TestFailedWipeEndsWithTheMachineOff(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	l.machine.result = "cannot wipe"
	l.bmc.Refuse("ForceOff")
	l.start().await("reset ForceOff")
	l.bmc.Refuse("")
	require.Contains(t, l.wipeFailure(), "cannot wipe")
	require.False(t, l.machine.Running())
}

func TestReleasedJobEndsWithoutBootID(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	l.writeRecord(`"stage":"cleaning","job":{"token":"T","slot":2200,"begun":true,"deadline":"2999-01-01T00:00:00Z"}`)
	require.NoError(t, l.machine.Start(""))
	l.start()
	send(t.Context(), http.MethodPost, jobURL(l.d.settings(), "T")+"/result", resultOK)
	l.await("available")
}

func (l *lab) writeRecord(fields string) {
	text := fmt.Appendf(nil, `{"system":%q,%s}`, l.bmc.UUID(), fields)
	dir := filepath.Join(l.dir, "machines", "m1")
	require.NoError(l.t, os.WriteFile(filepath.Join(dir, "record.json"), text, 0o600))
	require.NoError(l.t, os.RemoveAll(filepath.Join(dir, "erase-"+l.bmc.UUID()))) // the first wipe has used it
}

func TestReleasedMediumWipesAgainForMoreDisks(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	l.machine.released = true
	l.arrange(layout{[]string{online, online}, nil, 2, 200})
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
			l.writeRecord(c.record)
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
			require.Equal(t, c.record != available, f.Attributes[driver.AttributeReservedFor] == unknownProject)
			l.machine.with(func() { require.Equal(t, c.wipes, l.machine.boots) })
		})
	}
}
