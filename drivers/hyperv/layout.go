package hyperv

import (
	"fmt"
	"slices"

	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// Roles of drives. An ephemeral disk's is ephemeral0 or ephemeral1, and a volume has none unless it is
// the root.
const (
	roleRoot   = "root"
	roleISO    = "iso" // the image, if that is a CD
	roleSwap   = "swap"
	roleConfig = "config"
	roleRescue = "rescue"
)

// drive is a disk or CD of a guest: a file in its folder, or a volume.
type drive struct {
	place
	Role   string         `json:"role,omitempty"`
	CD     bool           `json:"cd,omitempty"`
	File   string         `json:"file,omitempty"`
	Parent string         `json:"parent,omitempty"` // of a differencing disk, see parent.go
	Volume *driver.Volume `json:"volume,omitempty"`
}

// place is a slot of a controller. A guest has one SCSI controller, and in generation 1 two for IDE.
type place struct {
	IDE        bool `json:"ide,omitempty"`
	Controller int  `json:"controller,omitempty"`
	Slot       int  `json:"slot"`
}

// rescueSlot is the last slot of the SCSI controller, which no other drive gets.
const rescueSlot = 63

// idePlaces has the drives of generation 1 that the BIOS must see.
var idePlaces = map[string]place{roleRoot: {true, 0, 0}, roleISO: {true, 1, 0}, roleConfig: {true, 1, 1}}

// rescue is how a guest in rescue differs.
type rescue struct {
	Call   string `json:"call"`
	Boot   drive  `json:"boot"`
	Config string `json:"config,omitempty"` // file that replaces the config drive
}

func (d *drive) is(other *drive) bool {
	if d.Role != "" || other.Role != "" {
		return d.Role == other.Role
	}
	return d.Volume.ID == other.Volume.ID
}

func (d *drive) attached() *driver.AttachedDevice {
	if d.IDE {
		return &driver.AttachedDevice{ID: d.Volume.ID, Bus: "ide", Address: fmt.Sprintf("%d:%d", d.Controller, d.Slot)}
	}
	return &driver.AttachedDevice{ID: d.Volume.ID, Bus: "scsi", Address: fmt.Sprintf("0:0:0:%d", d.Slot)}
}

// drive returns the first drive that match selects, or nil.
func (r *record) drive(match func(drive) bool) *drive {
	if i := slices.IndexFunc(r.Drives, match); i >= 0 {
		return &r.Drives[i]
	}
	return nil
}

func withRole(role string) func(drive) bool { return func(d drive) bool { return d.Role == role } }

func ofVolume(id string) func(drive) bool {
	return func(d drive) bool { return d.Volume != nil && d.Volume.ID == id }
}

// put adds a drive at the lowest free place, or in the place of the one that it replaces.
func (r *record) put(d drive) error {
	if old := r.drive(func(old drive) bool { return old.is(&d) }); old != nil {
		d.place = old.place
		*old = d
		return nil
	}
	var ide bool
	if d.place, ide = idePlaces[d.Role]; !ide || r.Hardware.Generation != 1 {
		d.place = place{}
		for r.drive(func(other drive) bool { return other.place == d.place }) != nil {
			d.Slot++
		}
	}
	if d.Slot >= rescueSlot {
		return driver.Errorf(driver.KindExhausted, "a guest on Hyper-V has at most %d SCSI disks", rescueSlot)
	}
	r.Drives = append(r.Drives, d)
	return nil
}

func (r *record) remove(match func(drive) bool) { r.Drives = slices.DeleteFunc(r.Drives, match) }

// layout returns the drives as the virtual machine has them, those to boot from first.
func (r *record) layout() []drive {
	all := slices.Clone(r.Drives)
	if r.Rescue != nil {
		boot, beside := r.Rescue.Boot, place{IDE: true, Slot: 1}
		boot.place = place{Slot: rescueSlot}
		if r.Hardware.Generation == 1 {
			boot.place = beside
		}
		for i := range all {
			d := &all[i]
			if d.Role == roleRoot && d.IDE && !boot.CD { // the BIOS boots the first disk alone
				boot.place, d.place = d.place, beside
			}
			if d.Role == roleConfig && r.Rescue.Config != "" {
				d.File = r.Rescue.Config
			}
		}
		all = append(all, boot)
	}
	slices.SortStableFunc(all, func(a, b drive) int { return bootRanks[b.Role] - bootRanks[a.Role] })
	return all
}

// bootRanks has the drives that the firmware tries, the highest first.
var bootRanks = map[string]int{roleRescue: 3, roleRoot: 2, roleISO: 1}
