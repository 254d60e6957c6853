package runner

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/hardware"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// interfaceOf returns an interface for the driver. The network agent has made a tap device. A direct port for
// which the instance holds no virtual function gets no kind, which drivers refuse.
func interfaceOf(w *instances.Work, i instances.Interface) driver.Interface {
	nic := driver.Interface{ID: string(i.PortID), MAC: i.MAC, MTU: i.MTU}
	queues := queuesOf(&w.Instance.Flavor, w.Instance)
	switch {
	case i.Direct:
		if address := w.Hardware.For(&w.Instance.Flavor).FunctionOf(nic.ID); address != "" {
			nic.HostDevice = &driver.HostDeviceInterface{Address: address, VLAN: i.VLAN}
		}
	case i.External() && i.VIF.Type == networks.VIFVhostUser:
		nic.VhostUser = &driver.VhostUserInterface{Socket: i.VIF.Socket, Server: i.VIF.Server, Queues: queues}
	default:
		nic.Tap = &driver.TapInterface{Device: networks.DeviceName(i.PortID), Queues: queues}
	}
	return nic
}

func queuesOf(f *instances.Flavor, ins *instances.Instance) int {
	return hardware.Input{VCPUs: f.VCPUs, Specs: f.ExtraSpecs, Props: ins.ImageProps}.InterfaceQueues()
}

// startedFlavor returns the flavor of the guest that a step starts.
func startedFlavor(w *instances.Work, step instances.StepName) *instances.Flavor {
	if m := w.Migration; m != nil && step == instances.StepBoot {
		return &m.NewFlavor
	} else if m != nil && step == instances.StepReturn {
		return &m.OldFlavor
	}
	return &w.Instance.Flavor
}

// Multiqueue reports whether the guest that a step starts needs tap devices with several queues.
func Multiqueue(w *instances.Work, step instances.StepName) bool {
	return queuesOf(startedFlavor(w, step), w.Instance) > 1
}

// InterfaceLimits reports in which directions the driver limits the interfaces of the guest that a step starts.
func InterfaceLimits(w *instances.Work, step instances.StepName) (inbound, outbound bool) {
	return hardware.Input{Specs: startedFlavor(w, step).ExtraSpecs}.InterfaceLimits()
}

// interfaceRequest returns the driver's request about the interface that the operation attaches or
// detaches.
func (j *job) interfaceRequest() (*driver.InterfaceRequest, error) {
	id := j.work.Operation.Args.PortID
	i := slices.IndexFunc(j.work.Interfaces, func(i instances.Interface) bool { return i.PortID == id })
	if i < 0 {
		return nil, structs.Errorf(structs.KindNotFound, "port %s was removed from the instance", id)
	}
	nic := j.r.withPort(j.work.Instance.ID, interfaceOf(&j.work, j.work.Interfaces[i]))
	return &driver.InterfaceRequest{InstanceRef: *j.ref(), Interface: nic}, nil
}

// connect connects the interfaces to their networks and records the result. A failure counts for
// the ports that the error names, or for all if it names none, as a timeout does.
func (j *job) connect(ctx context.Context, step instances.StepName) (err error) {
	j.ports, err = j.r.cfg.Connect(ctx, &j.work, step)
	concerned := j.interfaces(func(id structs.PortID) bool {
		return step != instances.StepPlug || id == j.work.Operation.Args.PortID
	})
	if err == nil {
		j.record(instances.VIFPlugged, concerned, nil)
		return nil
	}
	named := j.interfaces(func(id structs.PortID) bool { return strings.Contains(err.Error(), string(id)) })
	if len(named) > 0 {
		concerned = named
	}
	j.record(instances.VIFFailed, concerned, err)
	return err
}

// interfaces returns the interfaces whose ports pick selects.
func (j *job) interfaces(pick func(structs.PortID) bool) []instances.Interface {
	return slices.DeleteFunc(slices.Clone(j.work.Interfaces), func(i instances.Interface) bool {
		return !pick(i.PortID)
	})
}

// record adds an event for each interface to the outcome of the step.
func (j *job) record(change instances.VIFChange, interfaces []instances.Interface, err error) {
	e := instances.VIFEvent{Change: change, HostID: j.work.Operation.HostID, At: structs.TimeOf(time.Now())}
	if err != nil {
		e.Error, e.ErrorKind, _ = classify(err)
	}
	for _, i := range interfaces {
		e.PortID = i.PortID
		j.events = append(j.events, e)
	}
}

func stepPlug(ctx context.Context, j *job) (instances.PowerState, error) {
	req, err := j.interfaceRequest()
	if err != nil {
		return instances.PowerNoState, err
	}
	_, err = j.r.cfg.Driver.AttachInterface(ctx, req)
	return instances.PowerNoState, err
}

// stepUnplug succeeds if the port is gone already, because the guest's interface went with it.
func stepUnplug(ctx context.Context, j *job) (instances.PowerState, error) {
	req, err := j.interfaceRequest()
	if err != nil {
		return instances.PowerNoState, nil
	}
	return instances.PowerNoState, j.r.cfg.Driver.DetachInterface(ctx, req)
}

// removesGuest are the steps after which the host has no guest of the instance any more, unless the
// instance moved within the host.
var removesGuest = map[instances.StepName]bool{
	instances.StepDestroy: true, instances.StepDiscard: true, instances.StepForget: true, instances.StepRollback: true,
	instances.StepMigrate: true,
}

// lost returns the interfaces that the host no longer needs after a step.
func (j *job) lost(step instances.StepName) []instances.Interface {
	op := j.work.Operation
	switch {
	case step == instances.StepUnplug:
		return j.interfaces(func(id structs.PortID) bool { return id == op.Args.PortID })
	case removesGuest[step] && (op.SourceID == "" || op.SourceID != op.DestID):
		return j.work.Interfaces
	}
	return nil
}
