package redfish

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// doubt returns why data may be left after a wipe that has erased that many bytes, or "".
func (s *storage) doubt(erased int64, m machine) string {
	switch {
	case len(s.offline) > 0:
		return "drives are offline, spare or in no volume, and cannot be erased (want each in a volume, passed " +
			"through, or removed): " + strings.Join(s.offline, ", ")
	case len(s.unfilled) > 0:
		return "drives have space outside of volumes, which cannot be erased (want volumes that fill them): " +
			strings.Join(s.unfilled, ", ")
	case erased > 0 && erased < s.bytes()/10*9: // the margin is for a BMC that takes GB for GiB
		return fmt.Sprintf("the medium has erased %d of %d bytes; its kernel may lack a driver", erased, s.bytes())
	case m.Disks > 0 && erased > 0: // the operator has checked the disks, and resized notices a change
		return ""
	}
	cure := " (want the setting disks, with the number that Linux must see)"
	if m.Disks > 0 {
		cure = " (want a medium of this release, which measures the disks)"
	}
	switch {
	case len(s.sizes) == 0:
		return "the BMC names no disk" + cure
	case len(s.unclear) > 0:
		return "the BMC does not say whether volumes fill the drives of " + slices.Min(s.unclear) + cure
	}
	return ""
}

// resized returns how the disks differ from the last wipe in a way that may hide data, or "". A user can
// delete or shrink a volume. Where the BMC cannot tell, a larger one may be a mirror that has become a stripe.
func (w wiped) resized(last wiped, m machine) string {
	const text = "the disks have changed from %d to %d bytes"
	grown := last.Erased > 0 && w.Erased > last.Erased
	switch {
	case w.Erased < last.Erased || (grown && m.Disks > 0):
		return fmt.Sprintf(text, last.Erased, w.Erased)
	case w.Bytes < last.Bytes:
		return fmt.Sprintf(text, last.Bytes, w.Bytes)
	}
	return ""
}

// acceptancePath is that of the file by which the operator accepts resized disks. A setting would also
// accept the changes of later users.
func (d *Driver) acceptancePath(w wiped) string {
	return filepath.Join(d.dir, fmt.Sprint("accept-", cmp.Or(w.Erased, w.Bytes)))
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
	doubt := s.doubt(r.Job.Erased, m)
	if doubt != "" {
		return d.finish(b, d.presentable(doubt))
	}
	want := max(len(s.sizes), cmp.Or(m.Disks, r.Wiped.Disks))
	if r.Job.Disks < want {
		return d.repeatWipe(want)
	}
	now := wiped{Disks: r.Job.Disks, Bytes: s.bytes(), Erased: r.Job.Erased}
	change := now.resized(r.Wiped, m)
	if change != "" {
		path := d.acceptancePath(now)
		if err := os.Remove(path); err != nil {
			return d.finish(b, change+"; if you have changed them yourself, create the file "+path)
		}
	}
	defer d.poke()
	return d.update(func(r *record) {
		r.Hardware.noteStorage(s, m)
		r.Wiped = now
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
