package hyperv

import (
	"context"
	"fmt"
	"strings"

	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// size is the setting of processors or of memory.
type size struct {
	setting
	VirtualQuantity, Limit uint64
}

// sizes has settings of processors and memory, by the GUID of their virtual machine.
type sizes struct{ processors, memory map[string]size }

func (h *host) sizes(ctx context.Context, conditions ...string) (*sizes, error) {
	all := &sizes{map[string]size{}, map[string]size{}}
	for class, byGUID := range map[string]map[string]size{processorClass: all.processors, memoryClass: all.memory} {
		found, err := list[size](ctx, h, class, conditions...)
		if err != nil {
			return nil, err
		}
		for _, s := range found {
			owner, _, _ := strings.Cut(s.InstanceID, `\`)
			byGUID[strings.ToUpper(strings.TrimPrefix(owner, "Microsoft:"))] = s
		}
	}
	return all, nil
}

// List returns all guests with four calls of WMI, however many there are.
func (d *Driver) List(ctx context.Context) ([]*driver.InstanceStatus, error) {
	h, err := d.configured()
	if err != nil {
		return nil, err
	}
	vms, err := reread(func() (map[string]*vm, error) { return h.findAll(ctx) })
	if err != nil {
		return nil, err
	}
	sizes, err := h.sizes(ctx)
	if err != nil {
		return nil, err
	}
	var all []*driver.InstanceStatus
	for id, v := range vms {
		g := &guest{host: h, id: id, vm: v}
		g.record, g.unreadable = h.readRecord(id)
		all = append(all, g.describe(sizes))
	}
	return all, nil
}

// Inspect implements driver.Driver.
func (d *Driver) Inspect(ctx context.Context, instanceID string) (*driver.InstanceStatus, error) {
	g, err := d.inspect(ctx, instanceID)
	if err != nil {
		return nil, err
	}
	return g.status(ctx)
}

func (g *guest) status(ctx context.Context) (*driver.InstanceStatus, error) {
	sizes, err := g.sizes(ctx, begins("InstanceID", g.vm.setting.InstanceID))
	if err != nil {
		return nil, err
	}
	if len(sizes.processors) == 0 || len(sizes.memory) == 0 {
		return nil, errNoAnswer
	}
	return g.describe(sizes), nil
}

func (g *guest) describe(sizes *sizes) *driver.InstanceStatus {
	v, guid := g.vm, strings.ToUpper(g.vm.guid())
	st := &driver.InstanceStatus{InstanceID: g.id, Power: v.EnabledState.power(), Damage: g.damage(),
		HypervisorName: v.setting.ElementName, VCPUs: int(sizes.processors[guid].VirtualQuantity),
		MemoryMiB: int64(sizes.memory[guid].Limit)}
	st.Generation, _ = g.fence.Generation(g.id) // a method that changes the guest reports the error
	if g.isOn() == nil {
		st.StartedAt = v.TimeOfLastStateChange
	}
	if !v.has(statusOK) && !v.has(statusBusy) {
		st.Reason = strings.Join(v.StatusDescriptions, "; ")
	}
	r := g.record
	if r == nil {
		return st
	}
	st.Generation, st.OperationID = max(st.Generation, r.Generation), r.Operation
	st.MachineType = r.Hardware.machineType()
	if v.EnabledState == off && (r.Started.IsZero() || r.Started.Before(g.facts.bootTime())) {
		st.Reason = driver.ReasonPowerCut
	}
	for _, d := range r.layout() {
		if d.Volume != nil {
			st.Devices = append(st.Devices, *d.attached())
		}
	}
	for _, nic := range r.Interfaces {
		st.Devices = append(st.Devices, *attachedInterface(&nic))
	}
	return st
}

// damage says which of the guest's own files is missing, or is "".
func (g *guest) damage() string {
	switch {
	case g.unreadable != nil:
		return fmt.Sprintf("its record is damaged: %v", g.unreadable)
	case g.record == nil:
		return fmt.Sprintf("its record %s is missing", g.file(recordFile))
	}
	for _, d := range g.record.Drives {
		if d.File != "" && !d.CD && !exists(g.file(d.File)) {
			return fmt.Sprintf("its disk %s is missing", g.file(d.File))
		}
		if d.Parent != "" && !exists(g.parentFile(d.Parent)) {
			return fmt.Sprintf("the parent %s of its root disk is missing; a restart of the agent makes it of the "+
				"image again", g.parentFile(d.Parent))
		}
	}
	return ""
}
