package simulator

import (
	"cmp"
	"fmt"
	"io/fs"
	"reflect"
	"slices"
	"strings"
	"time"
	"uuid"
)

const (
	systemClass   = "Msvm_ComputerSystem"
	plannedClass  = "Msvm_PlannedComputerSystem"
	settingsClass = "Msvm_VirtualSystemSettingData"

	realizedType   = "Microsoft:Hyper-V:System:Realized"
	plannedType    = "Microsoft:Hyper-V:System:Planned"
	checkpointType = "Microsoft:Hyper-V:Snapshot:Realized"
	recoveryType   = "Microsoft:Hyper-V:Snapshot:Recovery"

	generation1 = "Microsoft:Hyper-V:SubType:1"
	generation2 = "Microsoft:Hyper-V:SubType:2"
)

var dataRoots = []string{
	"ConfigurationDataRoot", "SnapshotDataRoot", "SuspendDataRoot", "SwapFileDataRoot", "LogDataRoot",
}

type vm struct {
	id          string // GUID
	defined     bool   // it is in Host.vms
	system      *object
	config      config
	checkpoints []config
	runtime     []*object // exist while it runs

	state       uint64
	changed     time.Time
	started     time.Time
	job         *job
	storageLost bool
	serialTried bool

	attached []fs.FileInfo // files to which the VM's own account has access
	open     []openFile
	overlays []*overlay
	merges   int
	guest
}

// config is an Msvm_VirtualSystemSettingData, followed by its devices and features.
type config []*object

func (c config) clone() config {
	copied := make(config, len(c))
	for i, o := range c {
		copied[i] = o.clone()
	}
	return copied
}

func (c config) secondGeneration() bool { return c[0].text("VirtualSystemSubType") == generation2 }

func (v *vm) planned() bool { return v.system.class.name == plannedClass }

func (h *Host) newVM(class, id string, c config) *vm {
	v := &vm{id: id, config: c, state: off, changed: time.Now()}
	v.system = h.newObject(class, props{"Name": id, "RequestedState": guessIdleRequest, "NumberOfNumaNodes": 1})
	v.system.live = func(p props) {
		if p.set(props{"OnTimeInMilliseconds": 0, "ProcessID": nil}); v.active() {
			p.set(props{"OnTimeInMilliseconds": int(time.Since(v.started).Milliseconds()), "ProcessID": 4000})
		}
	}
	return v
}

func (h *Host) add(v *vm) {
	h.willChange(v)
	v.defined, h.vms = true, append(h.vms, v)
	h.publish(v)
}

func (h *Host) remove(v *vm) {
	h.willChange(v)
	v.defined, h.vms = false, slices.DeleteFunc(h.vms, func(other *vm) bool { return other == v })
	for _, c := range slices.Clone(v.checkpoints) {
		h.dropCheckpoint(v, c[0].id())
	}
}

// publish updates everything that follows from a VM's state and configuration.
func (h *Host) publish(v *vm) {
	h.willChange(v)
	status, health := []uint64{2}, 5
	if v.job != nil {
		status[0] = 11
	} else if v.storageLost {
		status[0], health = 3, 25
	}
	if v.merges > 0 {
		status = append(status, mergingDisks)
	} else if v.job != nil && v.job.activity != 0 {
		status = append(status, v.job.activity)
	}
	descriptions := make([]string, len(status))
	for i, s := range status {
		descriptions[i] = fmt.Sprint("Status ", s)
	}
	v.system.set(props{
		"ElementName": v.config[0].name(), "EnabledState": v.state, "TimeOfLastStateChange": datetime(v.changed),
		"OperationalStatus": status, "StatusDescriptions": descriptions, "HealthState": health,
	})
	if v.job == nil {
		v.system.set(props{"RequestedState": guessIdleRequest})
	}
	if v.runtime = nil; !v.active() {
		v.open = nil
		return
	}
	v.runtime = h.countersOf(v)
	if v.state == running && h.modeOf(v) != NoIntegrationServices {
		v.runtime = append(v.runtime, h.newObject("Msvm_ShutdownComponent", props{
			"SystemName": v.id, "DeviceID": "Microsoft:Shutdown", "EnabledState": 2,
		}))
	}
}

// idle refuses a change while another one is in progress.
func (h *Host) idle(v *vm) error {
	if v.job == nil {
		return nil
	}
	if h.coin() {
		return refuse(codeInUse, "the VM is busy")
	}
	return refuse(codeInvalidState, "the VM is busy")
}

// idleVM returns the VM that an argument refers to, if it can be changed.
func (h *Host) idleVM(path, class string) (*vm, error) {
	_, v, err := h.resolve(path, class)
	if err == nil && v == nil {
		err = violation{invalid("%s is not a VM", path)}
	}
	if err != nil {
		return nil, err
	}
	return v, h.idle(v)
}

func (h *Host) defineSystem(c *call) error {
	given, err := parseSettings(c.text("SystemSettings"), settingsClass)
	if err != nil {
		return err
	}
	if len(c.list("ResourceSettings")) > 0 {
		return unproven("DefineSystem with devices that are not copies of the host's defaults")
	}
	id := newGUID()
	settings := h.newObject(settingsClass, props{
		"InstanceID": "Microsoft:" + id, "VirtualSystemIdentifier": id, "ConfigurationID": id,
		"VirtualSystemType": realizedType, "ElementName": "New Virtual Machine", "Notes": []string{},
		"VirtualSystemSubType": cmp.Or(given.text("VirtualSystemSubType"), generation1),
		"Version":              fmt.Sprint(h.config.VMVersion, ".0"), "CreationTime": datetime(time.Now()),
		"AutomaticStartupAction": 3, "AutomaticShutdownAction": 3, "AutomaticRecoveryAction": 3,
		"UserSnapshotType": 3, "VirtualNumaEnabled": true, "BIOSGUID": "{" + newGUID() + "}",
		"BootOrder": []int{1, 2, 3, 0}, "BootSourceOrder": []string{}, "SecureBootEnabled": false,
	})
	for _, name := range dataRoots {
		settings.props[name] = cmp.Or(given.text(name), `C:\ProgramData\Microsoft\Windows\Hyper-V`)
	}
	v := h.newVM(systemClass, id, config{settings})
	if v.config.secondGeneration() {
		settings.set(props{"BootOrder": []int{}, "SecureBootEnabled": true})
	}
	e := &edit{h: h, vm: v, config: v.config}
	e.addBuiltIn()
	delete(given.props, "InstanceID")
	if err := e.setSystem(given); err != nil {
		return err
	}
	return h.run(c, &job{
		quick: true, affected: []string{v.system.key}, results: props{"ResultingSystem": v.system.path},
		work: func() error { e.apply(); h.add(v); return nil },
	})
}

func (h *Host) modifySystem(c *call) error {
	given, err := parseSettings(c.text("SystemSettings"), settingsClass)
	if err != nil {
		return err
	}
	o, v, err := h.byID(given)
	if err != nil {
		return err
	}
	e, err := h.edit(v)
	if err != nil {
		return err
	}
	if o != v.config[0] { // a checkpoint
		return h.run(c, &job{vm: v, quick: true, work: func() error { o.set(given.props); return nil }})
	}
	if err := e.setSystem(given); err != nil {
		return err
	}
	return e.commit(c)
}

// byID returns the object of a VM that settings name by their InstanceID.
func (h *Host) byID(given *object) (*object, *vm, error) {
	if given.id() == "" {
		return nil, nil, violation{invalid("%s without InstanceID", given.class.name)}
	}
	for o, v := range h.objects() {
		if v != nil && strings.EqualFold(o.id(), given.id()) {
			if o.class != given.class {
				return nil, nil, violation{refuse(guessBadSettings, "%s is a %s", o.id(), o.class.name)}
			}
			delete(given.props, "InstanceID")
			return o, v, nil
		}
	}
	return nil, nil, invalid("no settings have the InstanceID %s", given.id())
}

// changes reports whether given has another value than o for one of the properties.
func changes(o, given *object, names ...string) bool {
	return slices.ContainsFunc(names, func(name string) bool {
		value, set := given.props[name]
		return set && !reflect.DeepEqual(value, o.props[name])
	})
}

func (e *edit) setSystem(given *object) error {
	settings, second := e.config[0], e.config.secondGeneration()
	order := slices.Sorted(slices.Values(given.texts("BootOrder")))
	_, badGUID := uuid.Parse(strings.Trim(cmp.Or(given.text("BIOSGUID"), e.vm.id), "{}"))
	switch {
	case !second && settings.text("VirtualSystemSubType") != generation1:
		return invalid("unknown generation")
	case changes(settings, given, "VirtualSystemSubType"), changes(settings, given, dataRoots...) && !e.vm.planned():
		return refuse(guessFixedSetting, "the generation and the data roots cannot be changed")
	case second && order != nil:
		return invalid("generation 2 has no BootOrder")
	case !second && (given.flag("SecureBootEnabled") || given.first("BootSourceOrder") != ""):
		return invalid("generation 1 has no secure boot and no BootSourceOrder")
	case !second && given.props["BootOrder"] != nil && strings.Join(order, "") != "0123":
		return invalid("BootOrder needs each of its four values once")
	case len([]rune(given.name())) > 100 || badGUID != nil:
		return invalid("invalid ElementName or BIOSGUID")
	case e.vm.state != off && changes(settings, given, "BIOSGUID", "BootOrder", "SecureBootEnabled",
		"SecureBootTemplateId", "VirtualNumaEnabled"):
		return refuse(codeInvalidState, "the VM must be off")
	}
	var sources []string
	for _, path := range append(given.texts("BootSourceOrder"), settings.texts("BootSourceOrder")...) {
		source := e.config.at(path)
		if source == nil || source.class.name != bootSourceClass {
			return invalid("%s is no boot source of the VM", path)
		}
		if !slices.Contains(sources, source.reference()) {
			sources = append(sources, source.reference())
		}
	}
	settings.set(given.props)
	settings.set(props{"BootSourceOrder": sources})
	return nil
}

func (h *Host) destroySystem(c *call) error {
	v, err := h.idleVM(c.text("AffectedSystem"), "CIM_ComputerSystem")
	if err != nil {
		return err
	}
	if v.active() {
		return refuse(codeInvalidState, "the VM must be off or saved")
	}
	return h.run(c, &job{vm: v, quick: true, work: func() error { h.remove(v); return nil }})
}
