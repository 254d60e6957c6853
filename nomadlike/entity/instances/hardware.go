package instances

import (
	"fmt"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/hardware"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// TraitDisabled is the trait by which a driver asks for no more instances.
const TraitDisabled = "COMPUTE_STATUS_DISABLED"

// Holding is the hardware of a host that an instance has with one flavor.
type Holding struct {
	FlavorID      structs.FlavorID    `codec:"f"`
	FlavorCreated structs.Time        `codec:"t"` // tells apart flavors that had the same id
	Assignment    hardware.Assignment `codec:"a"`
}

// Holdings is the hardware of an instance on one host. It is constant, and empty for most instances.
// A resize on the host has a holding for each of its flavors until it is confirmed or reverted.
type Holdings []Holding

// For returns the assignment for a flavor, or nil.
func (hs Holdings) For(f *Flavor) *hardware.Assignment {
	for i := range hs {
		if hs[i].FlavorID == f.ID && hs[i].FlavorCreated == f.CreatedAt {
			return &hs[i].Assignment
		}
	}
	return nil
}

// With returns the holdings with an assignment for a flavor that has none. a may be nil.
func (hs Holdings) With(f *Flavor, a *hardware.Assignment) Holdings {
	if a == nil || hs.For(f) != nil {
		return hs
	}
	return append(hs[:len(hs):len(hs)], Holding{f.ID, f.CreatedAt, *a})
}

// AddTo adds the holdings to a usage.
func (hs Holdings) AddTo(u *hardware.Usage) {
	if len(hs) == 0 {
		return
	}
	var all []*hardware.Assignment
	for i := range hs {
		all = append(all, &hs[i].Assignment)
	}
	u.Add(all...)
}

// HardwareInput returns what a flavor and the properties of an image say about an instance.
func (f *Flavor) HardwareInput(imageProps map[string]string) hardware.Input {
	return hardware.Input{VCPUs: f.VCPUs, MemoryMiB: f.MemoryMiB, Specs: f.ExtraSpecs, Props: imageProps}
}

// Assignment returns the hardware that the instance has on its host, or nil.
func (i *Instance) Assignment(r state.Reader) *hardware.Assignment {
	if c := GetClaim(r, i.ID, i.HostID); c != nil {
		return c.Hardware.For(&i.Flavor)
	}
	return nil
}

// HardwareUsage returns what the claims and orphans of a host hold, without those of one instance.
// except may be "".
func HardwareUsage(r state.Reader, host structs.HostID, except structs.InstanceID) *hardware.Usage {
	u, counted := &hardware.Usage{}, map[structs.InstanceID]bool{except: true}
	for o := range OrphansOnHost(r, host) {
		id, held := o.Guest.InstanceID, o.Hardware
		if id == except {
			continue
		}
		if o.Guest.Hardware != nil { // the host has one guest of the instance, so these are alternatives
			held, counted[id] = append(slices.Clip(held), Holding{Assignment: *o.Guest.Hardware}), true
			if c := GetClaim(r, id, host); c != nil {
				held = append(held, c.Hardware...)
			}
		}
		held.AddTo(u)
	}
	for o := range KeptOrphansOnHost(r, host) { // until the host has switched it off
		o.Hardware.AddTo(u)
	}
	for c := range ClaimsOnHost(r, host) {
		if !counted[c.InstanceID] {
			c.Hardware.AddTo(u)
		}
	}
	return u
}

// CheckHardwareKnown returns an error if a host has an orphan that may hold any of its processors,
// pages and devices, because neither the state nor the host knows which.
func CheckHardwareKnown(r state.Reader, host structs.HostID) error {
	for o := range OrphansOnHost(r, host) {
		listed := o.Guest.Power != PowerNoState || o.Guest.MemoryMiB > 0
		if listed && o.Guest.Hardware == nil && len(o.Hardware) == 0 && settings.Reached(r, fsm.FormatCertificates) {
			return fmt.Errorf("the processors, pages and devices of orphan %s are unknown (adopt or remove it)",
				o.Guest.InstanceID)
		}
	}
	return nil
}

// HeldDevices returns the number of a host's PCI devices that claims hold as a whole.
func HeldDevices(r state.Reader, host structs.HostID) int {
	return state.Count(claimTable, r, "devices", string(host))
}

func addDeviceKeys(c *Claim, keys *state.Keys) {
	for i := range c.Hardware {
		for _, d := range c.Hardware[i].Assignment.Devices {
			if d.MediatedType == "" {
				keys.Add(string(c.HostID), d.Address)
			}
		}
	}
}

// SetHardware tells the work where the guest is placed inside the host.
func (w *Work) SetHardware(r state.Reader, host structs.HostID) {
	h := GetHost(r, host)
	if h == nil || h.Topology == nil {
		return
	}
	if c := GetClaim(r, w.Instance.ID, host); c != nil {
		w.Hardware = c.Hardware
	}
	confined := h.Topology.Confined
	for _, held := range w.Hardware {
		confined = confined || held.Assignment.Cells != nil
	}
	if confined {
		w.SharedCPUs = map[int]string{}
		for _, c := range h.Topology.Cells {
			w.SharedCPUs[c.ID] = c.Shared
		}
	}
}

// Encrypted reports whether the flavor or image of the instance asks for encrypted local disks.
func (i *Instance) Encrypted() bool { return i.Flavor.HardwareInput(i.ImageProps).Encrypted() }

// NeedsKey reports whether a new instance has local disks or a TPM to encrypt.
func (i *Instance) NeedsKey() bool {
	return i.Encrypted() || i.Flavor.HardwareInput(i.ImageProps).HasTPM()
}
