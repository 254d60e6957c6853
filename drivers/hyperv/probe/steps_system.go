package probe

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"
	"uuid"

	"github.com/kilonova-cloud/kilonova/drivers/hyperv/wmi"
)

func steps() []step {
	return slices.Concat(systemSteps, stateSteps(), powerSteps, deviceSteps, portSteps, diskSteps, checkpointSteps)
}

// setting returns a step that changes the settings of a new VM.
func setting(name, assumed string, generation int, values wmi.Values) step {
	return step{name, assumed, func(p *prober) string { return p.newVM(generation).set(values) }}
}

var systemSteps = []step{
	{"define generation 1", done, func(p *prober) string { return p.define(1, newName(), nil) }},
	{"define generation 2", done, func(p *prober) string { return p.define(2, newName(), nil) }},
	{"define with SMBIOS data, without automatic checkpoints", done, func(p *prober) string {
		return p.define(2, newName(), wmi.Values{
			"BIOSGUID": "{" + uuid.NewV4().String() + "}", "ChassisAssetTag": "probe",
			"AutomaticSnapshotsEnabled": false,
		})
	}},
	{"define two VMs of one name", done, func(p *prober) string {
		name := newName()
		p.must(p.define(1, name, nil))
		return p.define(1, name, nil)
	}},
	{"two notes are read as written", "yes", func(p *prober) string {
		v, notes := p.newVM(1), []string{`{"a":"<&\\'>"}`, "second"}
		return then(v.set(wmi.Values{"Notes": notes}), func() string {
			got := list(p.get(v.settings.Path), "Notes")
			return fmt.Sprintf("%s: %q", yesNo(slices.Equal(got, []any{notes[0], notes[1]})), got)
		})
	}},
	{"a change keeps the other settings", "yes", func(p *prober) string {
		v := p.newVM(1)
		v.must(v.set(wmi.Values{"ChassisAssetTag": "probe"}))
		return yesNo(number(p.get(v.settings.Path), "AutomaticStartupAction") == 2)
	}},
	setting("change an unknown property", badParameter, 1, wmi.Values{"NoSuchProperty": true}),
	setting("change the generation", badParameter, 1, wmi.Values{
		"VirtualSystemSubType": "Microsoft:Hyper-V:SubType:2",
	}),
	{"change a data root", badParameter, func(p *prober) string {
		return p.newVM(1).set(wmi.Values{"ConfigurationDataRoot": p.dir + "-moved"})
	}},
	setting("BootOrder in generation 1", done, 1, wmi.Values{"BootOrder": []uint16{2, 1, 3, 0}}),
	setting("BootOrder with two values", badParameter, 1, wmi.Values{"BootOrder": []uint16{2, 1}}),
	setting("BootOrder in generation 2", badParameter, 2, wmi.Values{"BootOrder": []uint16{2, 1, 3, 0}}),
	setting("secure boot in generation 1", badParameter, 1, wmi.Values{"SecureBootEnabled": true}),
	setting("secure boot for Linux", done, 2, wmi.Values{
		"SecureBootEnabled": true, "SecureBootTemplateId": "272e7447-90a4-4563-a4b9-8e4ab00526ce",
	}),
	{"destroy a VM that is off", done, func(p *prober) string { return p.newVM(1).destroy() }},
	{"destroy a saved VM", done, func(p *prober) string { return p.newVM(1).in(saved).destroy() }},
	{"destroy a running VM", badState, func(p *prober) string { return p.newVM(1).in(running).destroy() }},
	{"destroy a VM twice", comError + " with 0x80041002", func(p *prober) string {
		v := p.newVM(1)
		v.must(v.destroy())
		return v.destroy()
	}},
}

var (
	stateNames   = map[uint16]string{off: "off", running: "running", paused: "paused", saved: "saved"}
	requests     = []uint16{running, off, saved, paused, reset}
	requestNames = map[uint16]string{running: "start", off: "turn off", saved: "save", paused: "pause", reset: "reset"}
	// nextStates has the result of each request that a state accepts.
	nextStates = map[uint16]map[uint16]uint16{
		off:     {running: running},
		running: {off: off, saved: saved, paused: paused, reset: running},
		paused:  {running: running, off: off, saved: saved, reset: running},
		saved:   {running: running, off: off},
	}
)

func stateSteps() (all []step) {
	for _, from := range []uint16{off, running, paused, saved} {
		for _, request := range requests {
			assumed := badState
			if next, accepted := nextStates[from][request]; accepted {
				assumed = fmt.Sprint("state ", next)
			}
			name := requestNames[request] + " a VM that is " + stateNames[from]
			all = append(all, step{name, assumed, func(p *prober) string {
				v := p.newVM(1).in(from)
				return then(v.request(request), func() string {
					return fmt.Sprint("state ", number(p.get(v.path), "EnabledState"))
				})
			}})
		}
	}
	for _, request := range requests {
		assumed := badState
		if request == off {
			assumed = done
		}
		all = append(all, step{requestNames[request] + " a VM that is starting", assumed, func(p *prober) string {
			return p.newVM(1).requestWhileStarting(request)
		}})
	}
	for _, request := range []uint16{4, 32768} {
		all = append(all, step{fmt.Sprint("request state ", request), badParameter, func(p *prober) string {
			return p.newVM(1).in(running).request(request)
		}})
	}
	return all
}

func (v *vm) requestWhileStarting(request uint16) string {
	start := v.beginRequest(running)
	defer v.wait(start)
	if start.code != jobStarted || number(v.get(v.path), "EnabledState") != starting {
		v.check(errors.New("the VM was not seen starting"))
	}
	second := v.beginRequest(request)
	if number(v.get(start.job()), "JobState") == jobCompleted {
		v.check(errors.New("the VM started too fast"))
	}
	return v.wait(second)
}

// notices reports whether an event of a class follows a change of a new VM.
func (p *prober) notices(class, condition string, change func(*vm) string) string {
	v := p.newVM(1)
	ctx, cancel := context.WithTimeout(p.ctx, 30*time.Second)
	defer cancel()
	events, err := p.service.Watch(ctx, wmi.Virtualization, "SELECT * FROM "+class+" WITHIN 2 "+
		"WHERE TargetInstance ISA 'Msvm_ComputerSystem' AND TargetInstance.Name = "+wmi.Quote(v.id)+condition)
	if err != nil {
		return comError + ": " + err.Error()
	}
	if v.must(change(v)); p.err != nil {
		return ""
	}
	_, received := <-events
	return yesNo(received)
}

func (v *vm) shutdownComponents() []wmi.Object {
	return v.query("Msvm_ShutdownComponent", "SystemName = "+wmi.Quote(v.id))
}

var powerSteps = []step{
	{"a start changes TimeOfLastStateChange", "yes", func(p *prober) string {
		v := p.newVM(1)
		before := text(p.get(v.path), "TimeOfLastStateChange")
		return yesNo(text(p.get(v.in(running).path), "TimeOfLastStateChange") != before)
	}},
	{"a start is an event", "yes", func(p *prober) string {
		return p.notices("__InstanceModificationEvent",
			" AND TargetInstance.EnabledState <> PreviousInstance.EnabledState",
			func(v *vm) string { return v.request(running) })
	}},
	{"a removal is an event", "yes", func(p *prober) string {
		return p.notices("__InstanceDeletionEvent", "", (*vm).destroy)
	}},
	{"a VM that is off has a shutdown component", "no", func(p *prober) string {
		return yesNo(len(p.newVM(1).shutdownComponents()) > 0)
	}},
	{"shut down a VM without a guest", "code 32780", func(p *prober) string {
		for _, component := range p.newVM(1).in(running).shutdownComponents() {
			return p.wait(p.begin(component.Path, "InitiateShutdown", wmi.Values{"Force": false, "Reason": "probe"}))
		}
		return "no component"
	}},
}
