package driver

import (
	"context"
	"slices"
	"strconv"
)

// RootDisk names the local root disk in OpenDisksRequest.Names. A volume's name is its Volume.ID, also
// that of a root volume.
const RootDisk = "root"

// EphemeralDiskName names the disk at an index of InstanceSpec.Ephemerals: ephemeral0 or ephemeral1.
func EphemeralDiskName(index int) string { return "ephemeral" + strconv.Itoa(index) }

// DiskOpener is a Driver that lets the agent read and write the disks of a guest. It names OpenDisks in
// Capabilities.Methods. Its Create honours InstanceSpec.PowerOn = false, also with a blank root volume.
type DiskOpener interface {
	// OpenDisks exports disks by NBD, calls use once, and closes them when use has returned. Reading
	// shows all disks as of one moment, whatever the guest writes later. It never harms the guest: the
	// guest's writes succeed, and its file systems are thawed before use is called.
	//
	// If the exports do not stay valid, the driver cancels the context of use and returns the cause.
	// Otherwise it returns the error of use. After writing, nil means that the data is flushed.
	//
	// The call can last hours, and blocks no call that only reads. A call that changes the guest,
	// or another OpenDisks, first ends it with ErrConflict and waits until the disks are closed. So a
	// guest never starts while its disks are open for writing. A repeated operation id opens the disks
	// again.
	//
	// Errors: ErrNotFound for a missing guest or disk; ErrConflict if the guest's state forbids the
	// request; ErrExhausted if the host lacks scratch space; ErrNotSupported for a kind of disk that
	// the driver cannot open.
	OpenDisks(ctx context.Context, req *OpenDisksRequest, use func(ctx context.Context, d *OpenedDisks) error) error
}

// OpenDisksRequest says which disks of a guest to open, and how.
type OpenDisksRequest struct {
	// Spec has the guest's reference, its Key, and its Volumes with their secrets.
	Spec *InstanceSpec
	// Names are the disks, each once: RootDisk, EphemeralDiskName or the id of a volume. Without names
	// the call only reads or replaces the firmware's state.
	Names []string
	// Write opens the disks for writing, too. The guest must be off, and neither suspended nor rescued.
	Write bool
	// Quiesce makes reading fail with ErrConflict if the guest runs and its file systems cannot be
	// frozen. Without it the driver freezes them if it can.
	Quiesce bool
	// Firmware needs Write. Each part that is not empty replaces the guest's when use has succeeded,
	// also if the guest has never started. A part for a device that the guest lacks is ErrInvalid,
	// before use is called.
	Firmware *Firmware
}

// OpenedDisks are the exports of one OpenDisks.
type OpenedDisks struct {
	Disks   []OpenedDisk // in the order of OpenDisksRequest.Names
	Running bool         // the guest was running or paused at the moment
	Frozen  bool         // its file systems were frozen at the moment
	// Firmware is set when reading. A part is empty if the guest lacks the device or has no state for it yet.
	Firmware Firmware
}

// OpenedDisk is an NBD export with the raw content of a disk as the guest sees it, which is decrypted.
// It accepts several connections at once, and reports holes in the context base:allocation.
type OpenedDisk struct {
	Name   string
	Socket string // path of a Unix socket that only the agent's user can reach
	Export string
	Size   int64 // bytes
}

// Firmware is the state of a guest beside its disks. Only the driver knows the formats.
type Firmware struct {
	UEFIVariables []byte
	TPMState      []byte // stays encrypted with InstanceSpec.Key
}

// Validate returns ErrInvalid for a request that no driver accepts. The SDK calls it before the driver.
func (r *OpenDisksRequest) Validate() error {
	if r.Spec == nil {
		return Errorf(KindInvalid, "%s: Spec is missing", MethodOpenDisks)
	}
	if r.Firmware != nil && !r.Write {
		return Errorf(KindInvalid, "%s: Firmware is set without Write", MethodOpenDisks)
	}
	for i, name := range r.Names {
		if err := checkDeviceID("disk", name); err != nil {
			return err
		}
		if slices.Contains(r.Names[:i], name) {
			return Errorf(KindInvalid, "%s: disk %s is named twice", MethodOpenDisks, name)
		}
	}
	return nil
}
