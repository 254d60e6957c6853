package simulator

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/drivers/hyperv/wmi"
)

// Values of OperationalStatus[1].
const (
	creatingCheckpoint = 32768
	deletingCheckpoint = 32770
	mergingDisks       = 32772
	migrating          = 32774
)

// overlay is the differencing disk that takes the writes to parent after a checkpoint.
type overlay struct{ checkpoint, parent, child string }

func (c config) raw() (objects []wmi.Object) {
	for _, o := range c.clone() {
		objects = append(objects, wmi.Object{Class: o.class.name, Values: wmi.Values(o.props)})
	}
	return objects
}

// rename returns a configuration in whose InstanceIDs and references one text replaces another.
func (h *Host) rename(objects []wmi.Object, from, to string) (c config) {
	for _, o := range objects {
		values := props{}
		values.set(props(o.Values))
		for _, name := range []string{"InstanceID", "Parent"} {
			if text := values.text(name); text != "" {
				values[name] = strings.Replace(text, from, to, 1)
			}
		}
		for i, path := range values.texts("BootSourceOrder") {
			values.list("BootSourceOrder")[i] = strings.Replace(path, from, to, 1)
		}
		c = append(c, h.newObject(o.Class, values))
	}
	return c
}

func (h *Host) createCheckpoint(c *call) error {
	const disabled, productionOnly = 2, 4
	v, err := h.idleVM(c.text("AffectedSystem"), systemClass)
	settings := &object{}
	if text := c.text("SnapshotSettings"); err == nil && text != "" {
		settings, err = parseSettings(text, "Msvm_VirtualSystemSnapshotSettingData")
	}
	if err != nil {
		return err
	}
	const full, recovery, applicationConsistent = 2, 32768, 1
	kind, policy := c.number("SnapshotType"), v.config[0].number("UserSnapshotType")
	systemType, freezes := checkpointType, policy == productionOnly
	if kind == recovery {
		systemType, freezes = recoveryType, settings.number("ConsistencyLevel") == applicationConsistent
	}
	switch {
	case kind != full && kind != recovery:
		return notSimulated("this SnapshotType")
	case kind == full && settings.props != nil:
		return unproven("a full snapshot with SnapshotSettings")
	case v.merges > 0:
		return refuse(codeInvalidState, "the VM is merging disks")
	case kind == full && policy == disabled:
		return failure(unspecified, "checkpoints are disabled")
	case freezes && v.active() &&
		(!v.booted || v.state != running || h.modeOf(v) == NoIntegrationServices):
		return failure(unspecified, "a production checkpoint needs the guest's integration services")
	case v.config.all(physicalDrive) != nil && !settings.flag("IgnoreNonSnapshottableDisks"):
		return failure(unspecified, "a VM with a physical disk cannot have checkpoints")
	}
	id := newGUID()
	checkpoint := h.rename(v.config.raw(), v.id, id)
	checkpoint[0].set(props{
		"ConfigurationID": id, "VirtualSystemType": systemType, "CreationTime": datetime(time.Now()),
		"ElementName": v.system.name() + time.Now().Format(" - (1/2/2006 - 15:04:05)"),
	})
	return h.run(c, &job{
		vm: v, activity: creatingCheckpoint, cancellable: true, affected: []string{checkpoint[0].key},
		work: func() error { return h.addCheckpoint(v, checkpoint) },
	})
}

func (h *Host) addCheckpoint(v *vm, checkpoint config) error {
	v.checkpoints = append(v.checkpoints, checkpoint)
	defer h.reopen(v)
	for _, disk := range v.config.all(hardDisk) {
		parent := disk.first("HostResource")
		child := strings.TrimSuffix(parent, filepath.Ext(parent)) + "_" + newGUID() + ".avhdx"
		if err := h.newDisk(child, 0, parent); err != nil {
			return err
		}
		f, _ := h.stat(child)
		v.attached = append(v.attached, f.info)
		v.overlays = append(v.overlays, &overlay{checkpoint[0].id(), parent, child})
		disk.set(props{"HostResource": []string{child}})
	}
	return nil
}

// reopen updates the open files of a VM after Hyper-V itself has replaced some.
func (h *Host) reopen(v *vm) {
	if open, err := h.openFiles(v, v.config, v.attached); err == nil {
		v.open = open
	}
	h.publish(v)
}

func (h *Host) destroyCheckpoint(c *call) error {
	o, v, err := h.resolve(c.text("AffectedSnapshot"), settingsClass)
	if err != nil {
		return err
	}
	if !slices.Contains([]string{checkpointType, recoveryType}, o.text("VirtualSystemType")) {
		return violation{invalid("%s is not a checkpoint", o.id())}
	}
	if err := h.idle(v); err != nil {
		return err
	}
	return h.run(c, &job{vm: v, activity: deletingCheckpoint, work: func() error {
		h.dropCheckpoint(v, o.id())
		return nil
	}})
}

// dropCheckpoint removes a checkpoint, and begins to merge its overlays. That outlasts the VM.
func (h *Host) dropCheckpoint(v *vm, id string) {
	v.checkpoints = slices.DeleteFunc(v.checkpoints, func(c config) bool { return c[0].id() == id })
	overlays := filter(v.overlays, func(o *overlay) bool { return o.checkpoint == id })
	var held []string
	for _, o := range overlays {
		for _, name := range []string{o.parent, o.child} {
			path, _, _ := h.localPath(name)
			held = append(held, path)
			h.merging[path]++
		}
	}
	v.merges++
	var finish func()
	finish = func() {
		if v.job != nil { // its copy of the configuration would undo the merge
			h.after(h.config.MergeDelay, finish)
			return
		}
		for _, path := range held {
			if h.merging[path]--; h.merging[path] == 0 {
				delete(h.merging, path)
			}
		}
		for _, o := range overlays {
			h.merge(v, o)
		}
		h.reopen(v)
		v.merges--
		h.publish(v)
	}
	h.after(h.config.MergeDelay, finish)
}

// merge removes an overlay, and lets all that used it use its parent.
func (h *Host) merge(v *vm, o *overlay) {
	v.overlays = slices.DeleteFunc(v.overlays, func(other *overlay) bool { return other == o })
	for _, disk := range slices.Concat(append(slices.Clone(v.checkpoints), v.config)...).all(hardDisk) {
		if disk.first("HostResource") == o.child {
			disk.set(props{"HostResource": []string{o.parent}})
		}
	}
	for _, next := range filter(v.overlays, func(next *overlay) bool { return next.parent == o.child }) {
		next.parent = o.parent
		if files, err := h.chain(next.child); err == nil && len(files) > 2 {
			_ = patchDisk(files[0].path, files[0].size, h.locate(next.child, o.parent, files[2]), false)
		}
	}
	path, _, _ := h.localPath(o.child)
	_ = os.Remove(path) // a test may have removed its directory
}
