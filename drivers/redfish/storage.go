package redfish

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/stmcginnis/gofish/common"
	schema "github.com/stmcginnis/gofish/redfish"
)

// storage is what a BMC says of a machine's disks. It is reliable only while a system runs on the machine.
type storage struct {
	sizes   []int64          // of the disks that a system must see: volumes, and drives outside of them
	drives  map[string]int64 // serial number to size
	offline []string         // drives that no system can write
	unclear []string         // controllers that do not say which drives their volumes use
}

var offlineStates = []common.State{common.StandbyOfflineState, common.StandbySpareState,
	common.UnavailableOfflineState, common.DisabledState}

func (b *bmc) storage() (*storage, error) {
	controllers, err := b.system.Storage()
	if err != nil {
		return nil, fmt.Errorf("read the storage: %w", err)
	}
	s := &storage{drives: map[string]int64{}}
	for _, c := range controllers {
		if err := s.add(c); err != nil {
			return nil, fmt.Errorf("read the storage %s: %w", c.ID, err)
		}
	}
	slices.Sort(s.offline)
	return s, nil
}

func (s *storage) add(c *schema.Storage) error {
	volumes, volumesErr := c.Volumes()
	drives, err := c.Drives()
	if err = cmp.Or(err, volumesErr); err != nil {
		return err
	}
	members := map[string]bool{}
	for _, v := range volumes {
		s.sizes = append(s.sizes, int64(v.CapacityBytes))
		used, err := v.Drives()
		if err != nil {
			return err
		}
		for _, d := range used {
			members[d.ODataID] = true
		}
	}
	inVolume := func(d *schema.Drive) bool { return members[d.ODataID] || (d.VolumesCount > 0 && len(volumes) > 0) }
	unclear := len(volumes) > 0 && len(drives) > 0 && !slices.ContainsFunc(drives, inVolume)
	if unclear {
		s.unclear = append(s.unclear, c.ID)
	}
	for _, d := range drives {
		spare := d.HotspareType != "" && d.HotspareType != schema.NoneHotspareType
		switch {
		case d.CapacityBytes == 0 || d.Status.State == common.AbsentState: // an empty bay
			continue
		case spare || slices.Contains(offlineStates, d.Status.State):
			s.offline = append(s.offline, c.ID+"/"+d.ID)
		case !inVolume(d) && !unclear:
			s.sizes = append(s.sizes, d.CapacityBytes)
		}
		if d.SerialNumber != "" {
			s.drives[strings.TrimSpace(d.SerialNumber)] = d.CapacityBytes
		}
	}
	return nil
}

func (s *storage) bytes() (sum int64) {
	for _, size := range s.sizes {
		sum += size
	}
	return sum
}

// doubt returns why data may be left after a wipe of all the disks that a system sees, or "". A user can
// delete or shrink a volume, so the BMC must name no less than at the last wipe.
func (s *storage) doubt(last wiped, m machine) string {
	const cure = " (want the setting disks, with the number that Linux must see)"
	switch {
	case len(s.offline) > 0:
		return "drives are offline, spare or in no volume, and cannot be erased (want each in a volume, passed " +
			"through, or removed): " + strings.Join(s.offline, ", ")
	case m.Disks > 0:
		return ""
	case len(s.sizes) == 0:
		return "the BMC names no disk" + cure
	case len(s.unclear) > 0:
		return "the BMC does not say whether all drives of " + slices.Min(s.unclear) + " are in volumes" + cure
	case s.bytes() < last.Bytes:
		return fmt.Sprintf("the disks have shrunk from %d to %d bytes", last.Bytes, s.bytes()) + cure
	}
	return ""
}

// checkWipe compares a wipe that has reported success with the BMC's storage, while the medium still runs.
// It has the wipe repeated if the medium has not waited for all disks.
func (d *Driver) checkWipe(b *bmc, r record) error {
	if b.isOff() { // the BMC may not know the disks
		return d.repeatWipe(r.Job.Disks)
	}
	s, err := b.storage()
	if err != nil {
		return err
	}
	m := d.settings().machine
	doubt := s.doubt(r.Wiped, m)
	if doubt != "" {
		return d.finish(b, doubt)
	}
	want := max(len(s.sizes), cmp.Or(m.Disks, r.Wiped.Disks))
	if r.Job.Disks < want {
		return d.repeatWipe(want)
	}
	defer d.poke()
	return d.update(func(r *record) {
		r.Hardware.noteStorage(s, m)
		r.Wiped = wiped{Disks: r.Job.Disks, Bytes: s.bytes()}
		r.Job.Checked = true
	})
}

// repeatWipe has the medium started anew, to wipe at least that number of disks.
func (d *Driver) repeatWipe(disks int) error {
	defer d.poke()
	return d.update(func(r *record) {
		r.enter(stageWiping)
		r.Job.Disks = disks
	})
}
