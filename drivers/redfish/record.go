package redfish

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/kilonova-cloud/kilonova/plugins/atomicfile"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// stage is where a machine is between two users. The values are Ironic's provision states.
type stage string

const (
	stageUnknown      stage = "enroll"
	stageWiping       stage = "cleaning"
	stageWipeFailed   stage = "clean failed"
	stageAvailable    stage = "available" // only a wipe that has passed checkWipe leads here
	stageDeploying    stage = "deploying"
	stageDeployFailed stage = "deploy failed"
	stageActive       stage = "active"
)

// record is all that the driver remembers of a machine. It is written before it takes effect.
type record struct {
	System  string `json:"system"` // UUID that the BMC had when the record was begun
	Stage   stage  `json:"stage"`
	Failure string `json:"failure,omitempty"` // of the last job
	Guest   guest  `json:"guest,omitzero"`
	Job     job    `json:"job,omitzero"` // in stageWiping and stageDeploying

	// The records of earlier releases lack these.
	Hardware hardware `json:"hardware,omitzero"`
	Wiped    wiped    `json:"wiped,omitzero"`
	Project  string   `json:"project,omitempty"` // of the last instance; see reservedFor
}

// enter begins a stage, and keeps only what is known of the machine itself.
func (r *record) enter(s stage) {
	*r = record{System: r.System, Stage: s, Hardware: r.Hardware, Wiped: r.Wiped, Project: r.Project}
}

// unknownProject stands for that of an instance whose record does not name it.
const unknownProject = "unknown"

// reservedFor returns the only project whose instances may have the machine, or "".
//
// No wipe can be proved. If the firmware skips the CD, the last user's system starts instead, reads
// the medium, and can do all that the medium does, but stay. No secret tells the two apart.
func (r *record) reservedFor(c *config) string {
	if c.ShareMachines {
		return ""
	}
	return r.Project
}

// wiped is what the last complete wipe has erased.
type wiped struct {
	Disks  int   `json:"disks"`
	Bytes  int64 `json:"bytes"`  // of those that the BMC has named
	Erased int64 `json:"erased"` // bytes, as the medium has counted them; 0 with that of an earlier release
}

// guest is the instance that has the machine.
type guest struct {
	InstanceID  string    `json:"instance_id"`
	OperationID string    `json:"operation_id"`
	Generation  uint64    `json:"generation"`
	VCPUs       int       `json:"vcpus"`
	MemoryMiB   int64     `json:"memory_mib"`
	PortID      string    `json:"port_id,omitempty"`
	MAC         string    `json:"mac,omitempty"`
	StartedAt   time.Time `json:"started_at,omitzero"` // zero while its system does not run
	Finished    bool      `json:"finished,omitempty"`  // the call of OperationID has succeeded
	Hidden      bool      `json:"hidden,omitempty"`    // destroyed, but for its disk
}

// job is one run of the medium.
type job struct {
	Token    string    `json:"token"` // secret in its URLs
	Slot     int64     `json:"slot"`  // see findJobSlot
	Image    string    `json:"image,omitempty"`
	Deadline time.Time `json:"deadline,omitzero"` // zero until the machine was started
	Begun    bool      `json:"begun,omitempty"`   // the medium has called
	BootID   string    `json:"boot_id,omitempty"` // of that call; see bootID
	Result   string    `json:"result,omitempty"`  // resultOK, or what went wrong
	// Disks is the number that the medium waits for, and with the result the number that it has found.
	Disks   int   `json:"disks,omitempty"`
	Erased  int64 `json:"erased,omitempty"`  // as in wiped
	Checked bool  `json:"checked,omitempty"` // by checkWipe
}

const resultOK = "ok"

// unwiped returns why a machine without a guest cannot be given out, or "". The caller holds d.mu.
func (d *Driver) unwiped() string {
	switch r, h := &d.record, d.record.Hardware; {
	case r.Stage == stageUnknown && h.System == "":
		return "the machine is not known yet"
	case r.Stage == stageUnknown:
		return fmt.Sprintf("the machine (%s, serial number %q) is new to the driver: to have all its disks erased, "+
			"switch it off and create the file %s", h.Model, h.Serial, d.permissionPath(h.System))
	case r.Stage == stageWiping:
		return "the disks are being wiped"
	case r.Stage == stageWipeFailed:
		return "the wipe has failed, and a reload of the agent repeats it: " + r.Failure
	case r.Guest.Hidden:
		return "the disk of instance " + r.Guest.InstanceID + " is kept"
	}
	return ""
}

func (r *record) status() *driver.InstanceStatus {
	g := &r.Guest
	st := &driver.InstanceStatus{InstanceID: g.InstanceID, OperationID: g.OperationID, Generation: g.Generation,
		VCPUs: g.VCPUs, MemoryMiB: g.MemoryMiB, StartedAt: g.StartedAt, Power: driver.PowerRunning}
	if g.StartedAt.IsZero() {
		st.Power = driver.PowerShutdown
	}
	if r.Stage == stageDeployFailed {
		st.Damage = "the deployment has failed: " + r.Failure
	}
	if g.PortID != "" {
		st.Devices = []driver.AttachedDevice{{ID: g.PortID, Name: g.MAC}}
	}
	return st
}

func (d *Driver) recordPath() string { return filepath.Join(d.dir, "record.json") }

// permissionPath is that of the file by which the operator allows the first wipe of a system,
// or ends its reservation.
func (d *Driver) permissionPath(system string) string { return filepath.Join(d.dir, "erase-"+system) }

// drivePath is that of the driver's copy of the config drive, which exists during a deployment.
func (d *Driver) drivePath() string { return filepath.Join(d.dir, "config-drive") }

func readRecord(path string) (r record, err error) {
	raw, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return record{Stage: stageUnknown}, nil
	}
	if err == nil {
		err = json.Unmarshal(raw, &r)
	}
	if err != nil {
		return r, fmt.Errorf("read %s: %w", path, err)
	}
	// An earlier release has kept neither the hardware nor the project of the last instance.
	unfinished := r.Hardware.System == "" && (r.Stage == stageWiping || r.Stage == stageWipeFailed)
	if unfinished || r.Guest.InstanceID != "" {
		r.Project = cmp.Or(r.Project, unknownProject)
	}
	return r, nil
}

// current returns the present record, and a channel that closes when it changes.
func (d *Driver) current() (record, <-chan struct{}) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.record, d.changed
}

// update changes the record, unless it cannot be stored.
func (d *Driver) update(change func(*record)) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	next := d.record
	if change(&next); next == d.record {
		return nil
	}
	raw, err := json.Marshal(next)
	if err == nil {
		err = writeFile(d.recordPath(), raw)
	}
	if err != nil {
		return fmt.Errorf("store the state of the machine: %w", err)
	}
	if next.Stage != d.record.Stage {
		d.logger.Info("machine changed its stage", "stage", next.Stage, "failure", next.Failure)
	}
	d.record = next
	close(d.changed)
	d.changed = make(chan struct{})
	d.publish()
	return nil
}

// writeFile replaces a file that only its owner reads. A loss of power leaves the old or the new one,
// and after the return the new one: an older record could call a used machine available.
func writeFile(path string, data []byte) error {
	return atomicfile.Write(path, data, 0o600)
}
