package hyperv

import (
	"context"
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/drivers/hyperv/wmi"
	"github.com/kilonova-cloud/kilonova/internal/uuids"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// Classes of a virtual machine.
const (
	systemClass    = "Msvm_ComputerSystem"
	settingsClass  = "Msvm_VirtualSystemSettingData"
	processorClass = "Msvm_ProcessorSettingData"
	memoryClass    = "Msvm_MemorySettingData"
)

// Values of VirtualSystemType.
const (
	realized = "Microsoft:Hyper-V:System:Realized"
	planned  = "Microsoft:Hyper-V:System:Planned" // is to receive a migration
)

// namePrefix and the instance id make the name of a virtual machine. Hyper-V does not keep names unique.
const namePrefix = "kilonova-"

// state is the EnabledState of a virtual machine.
type state uint16

const (
	running  state = 2
	off      state = 3
	stopping state = 4
	saved    state = 6
	paused   state = 9
	starting state = 10
)

// passing reports whether Hyper-V is about to leave the state by itself.
func (s state) passing() bool { return s == stopping || s == starting || s >= 32770 && s <= 32777 }

func (s state) power() driver.PowerState {
	switch {
	case s == off:
		return driver.PowerShutdown
	case s == saved:
		return driver.PowerSuspended
	case s == paused:
		return driver.PowerPaused
	case s == running || s.passing():
		return driver.PowerRunning
	}
	return driver.PowerNoState // a critical state, whose numbers are not documented
}

// setting is an object that describes a virtual machine or one of its devices.
type setting struct {
	wmi.Object
	InstanceID string // begins with that of the virtual machine's own setting
}

type vmSetting struct {
	setting
	ElementName, VirtualSystemIdentifier, VirtualSystemSubType, ConfigurationDataRoot string
	VirtualSystemType                                                                 string
	Notes                                                                             []string
	BootSourceOrder                                                                   []wmi.Path
}

type system struct {
	Path                  wmi.Path `wmi:"path"`
	Name, ElementName     string   // Name is the GUID
	EnabledState          state
	OperationalStatus     []uint16
	StatusDescriptions    []string
	TimeOfLastStateChange time.Time
	OnTimeInMilliseconds  uint64
}

// Values in OperationalStatus.
const (
	statusOK      = 2
	statusBusy    = 11
	statusMerging = 32772
)

func (s *system) has(status uint16) bool { return slices.Contains(s.OperationalStatus, status) }

// vm is a virtual machine. A planned one has only its setting.
type vm struct {
	system
	setting vmSetting
}

func (v *vm) guid() string { return v.setting.VirtualSystemIdentifier }

// devices returns the settings of a class that belong to a virtual machine. Those of its checkpoints
// have other ids.
func devices[T any](ctx context.Context, g *guest, class string) ([]T, error) {
	return list[T](ctx, g.host, class, begins("InstanceID", g.vm.setting.InstanceID))
}

// folder returns the folder of an instance.
func (h *host) folder(id string) string { return filepath.Join(h.cfg.InstancesDir, id) }

// owner returns the instance of a virtual machine, and whether the machine is this driver's. A planned
// one arrives with the folder that it has on its source.
func (h *host) owner(s *vmSetting) (id string, ours bool) {
	id, ours = strings.CutPrefix(s.ElementName, namePrefix)
	arrives := s.VirtualSystemType == planned && uuids.Valid(id) // not an operator's "kilonova-server"
	return id, ours && (arrives || s.isIn(h.folder(id)))
}

func (s *vmSetting) isIn(folder string) bool {
	return strings.EqualFold(filepath.Clean(s.ConfigurationDataRoot), folder)
}

// settingsOf returns the settings of an instance's virtual machines of one type.
func (h *host) settingsOf(ctx context.Context, id, systemType string) ([]vmSetting, error) {
	all, err := list[vmSetting](ctx, h, settingsClass, equal("ElementName", namePrefix+id),
		equal("VirtualSystemType", systemType))
	return slices.DeleteFunc(all, func(s vmSetting) bool {
		_, ours := h.owner(&s)
		return !ours
	}), err
}

// find returns the virtual machines of an instance, the one that counts first. A DefineSystem whose
// answer was lost can leave a second one.
func (h *host) find(ctx context.Context, id string) ([]*vm, error) {
	settings, err := h.settingsOf(ctx, id, realized)
	if err == nil && len(settings) == 0 { // believe that only of a service that has just answered
		if _, err = first(list[object](ctx, h, systemService)); err == nil {
			settings, err = h.settingsOf(ctx, id, realized)
		}
	}
	if err != nil {
		return nil, err
	}
	var found []*vm
	for _, s := range settings {
		v := &vm{setting: s}
		if err := h.refresh(ctx, v); err != nil {
			return nil, err
		}
		found = append(found, v)
	}
	slices.SortFunc(found, byPrecedence)
	return found, nil
}

// defined reports whether define has completed the virtual machine once. It writes the note last.
func (v *vm) defined() bool { return strings.Join(v.setting.Notes, "") != "" }

// byPrecedence puts a virtual machine that is not off before its twins, and then one that has its devices.
func byPrecedence(a, b *vm) int {
	switch {
	case a.EnabledState != off && b.EnabledState == off:
		return -1
	case a.EnabledState == off && b.EnabledState != off:
		return 1
	case a.defined() && !b.defined():
		return -1
	case !a.defined() && b.defined():
		return 1
	}
	return strings.Compare(a.guid(), b.guid())
}

// refresh reads the state of a virtual machine.
func (h *host) refresh(ctx context.Context, v *vm) error {
	systems, err := list[system](ctx, h, systemClass, equal("Name", v.guid()))
	if err == nil && len(systems) == 0 {
		err = errGone
	}
	if err == nil {
		v.system = systems[0]
	}
	return err
}

// findAll returns the virtual machine of each instance, with two calls for any number.
func (h *host) findAll(ctx context.Context) (map[string]*vm, error) {
	systems, err := list[system](ctx, h, systemClass)
	if _, err := first(systems, err); err != nil { // the host itself is always among them
		return nil, err
	}
	settings, err := list[vmSetting](ctx, h, settingsClass, begins("ElementName", namePrefix),
		equal("VirtualSystemType", realized))
	if err != nil {
		return nil, err
	}
	byGUID := map[string]vmSetting{}
	for _, s := range settings {
		byGUID[strings.ToUpper(s.VirtualSystemIdentifier)] = s
	}
	all := map[string]*vm{}
	for _, s := range systems {
		setting, found := byGUID[strings.ToUpper(s.Name)]
		if !found && strings.HasPrefix(s.ElementName, namePrefix) {
			return nil, errGone // or the service has restarted between the two calls
		}
		v := &vm{s, setting}
		if id, ours := h.owner(&setting); ours && (all[id] == nil || byPrecedence(v, all[id]) < 0) {
			all[id] = v
		}
	}
	return all, nil
}

// reread repeats a read that a concurrent removal has disturbed.
func reread[T any](read func() (T, error)) (value T, err error) {
	for range 5 {
		if value, err = read(); !errors.Is(err, errGone) {
			break
		}
	}
	return value, err
}

// settle waits until Hyper-V has ended its work on a virtual machine, which may be that of a call whose
// answer was lost. With urgent it terminates the jobs that allow it. Without, it does not wait for a
// migration, which can take hours.
func (h *host) settle(ctx context.Context, v *vm, urgent bool) error {
	stale := false
	return poll(ctx, func() (bool, error) {
		jobs, err := h.jobsOf(ctx, v)
		for _, j := range jobs {
			if urgent {
				h.terminate(ctx, j)
			} else if j.Class == migrationJobClass {
				return false, unavailable("%s is being migrated", v.setting.ElementName)
			}
		}
		if err == nil && (stale || v.EnabledState.passing() || v.has(statusBusy)) {
			err = h.refresh(ctx, v)
		}
		stale = true
		return len(jobs) == 0 && !v.EnabledState.passing() && !v.has(statusBusy), err
	})
}

// jobsOf returns the unfinished jobs of a virtual machine.
func (h *host) jobsOf(ctx context.Context, v *vm) ([]job, error) {
	jobs, err := reread(func() ([]job, error) { // a job can go while WMI lists it
		return associated[job](ctx, h, v.Path, "Msvm_AffectedJobElement", "")
	})
	return slices.DeleteFunc(jobs, func(j job) bool { return j.ended() }), err
}

// setState takes a virtual machine to a state, and succeeds also if the guest has got there by itself.
func (h *host) setState(ctx context.Context, v *vm, to state) error {
	return retry(ctx, isTransient, func() error {
		if v.EnabledState == to {
			return nil
		}
		_, err := h.run(ctx, v.Path, "RequestStateChange", wmi.Values{"RequestedState": uint16(to)})
		if err != nil && !isTransient(err) {
			return err
		}
		if err := poll(ctx, func() (bool, error) {
			err := h.refresh(ctx, v)
			return !v.EnabledState.passing(), err
		}); err != nil {
			return err
		}
		if v.EnabledState == to {
			return nil
		}
		return err
	})
}

// destroyVM cuts the power of a virtual machine and removes it. Its disks stay.
func (h *host) destroyVM(ctx context.Context, v *vm) error {
	if err := h.settle(ctx, v, true); err != nil {
		return err
	}
	if v.EnabledState != saved {
		if err := h.setState(ctx, v, off); err != nil {
			return err
		}
	}
	return h.do(ctx, systemService, "DestroySystem", wmi.Values{"AffectedSystem": v.Path})
}
