package domain

import (
	"slices"

	"libvirt.org/go/libvirtxml"
)

func (b *builder) windows() bool { return b.image("os_type").oneOf("linux", "windows") == "windows" }

func (b *builder) addFeatures() {
	features := &libvirtxml.DomainFeatureList{
		ACPI:       &libvirtxml.DomainFeature{},
		APIC:       &libvirtxml.DomainFeatureAPIC{},
		VMCoreInfo: &libvirtxml.DomainFeatureState{State: "on"},
	}
	b.domain.Features = features
	// Without the device the host does not learn of a panic, and the guest's own settings apply.
	if b.image("hw_panic_action").oneOf("poweroff", "none") != "none" {
		b.devices.Panics = []libvirtxml.DomainPanic{{Model: "isa"}}
	}
	if size := *b.Settings.TBCacheMiB; !b.Host.kvm() && size > 0 {
		features.TCG = &libvirtxml.DomainFeatureTCG{
			TBCache: &libvirtxml.DomainFeatureTCGTBCache{Unit: "MiB", Size: uint(size)},
		}
	}
	if v := b.agreed("pmu"); v.given() {
		features.PMU = &libvirtxml.DomainFeatureState{State: onOff(v.isTrue())}
	}
	if b.windows() && b.Host.kvm() {
		features.HyperV = b.enlightenments()
	}
	if b.flavor("hw:hide_hypervisor_id").or(b.flavor("hide_hypervisor_id")).isTrue() ||
		b.image("img_hide_hypervisor_id").isTrue() {
		on := libvirtxml.DomainFeatureState{State: "on"}
		features.KVM = &libvirtxml.DomainFeatureKVM{Hidden: &on}
		if features.HyperV != nil {
			features.HyperV.VendorId = &libvirtxml.DomainFeatureHyperVVendorId{DomainFeatureState: on,
				Value: "1234567890ab"}
		}
	}
}

// enlightenments returns the Hyper-V interfaces that the host has. It leaves out reenlightenment,
// which prevents live migration between hosts with different clock rates, and evmcs, which is for
// Intel only.
func (b *builder) enlightenments() *libvirtxml.DomainFeatureHyperV {
	state := func(names ...string) *libvirtxml.DomainFeatureState {
		for _, name := range names {
			if b.Host.HyperV != nil && !slices.Contains(b.Host.HyperV, name) {
				return nil
			}
		}
		return &libvirtxml.DomainFeatureState{State: "on"}
	}
	h := &libvirtxml.DomainFeatureHyperV{
		Relaxed: state("relaxed"), VAPIC: state("vapic"), VPIndex: state("vpindex"), Runtime: state("runtime"),
		Synic: state("synic", "vpindex"), Reset: state("reset"), Frequencies: state("frequencies"),
		IPI: state("ipi", "vpindex"),
	}
	if on := state("spinlocks"); on != nil {
		h.Spinlocks = &libvirtxml.DomainFeatureHyperVSpinlocks{DomainFeatureState: *on, Retries: 8191}
	}
	if on := state("stimer", "synic", "vpindex"); on != nil {
		h.STimer = &libvirtxml.DomainFeatureHyperVSTimer{DomainFeatureState: *on}
	}
	if on := state("tlbflush", "vpindex"); on != nil {
		h.TLBFlush = &libvirtxml.DomainFeatureHyperVTLBFlush{DomainFeatureState: *on}
	}
	return h
}

// addClock keeps time right in guests that count ticks, on KVM, where ticks can be lost.
func (b *builder) addClock() {
	clock := &libvirtxml.DomainClock{Offset: "utc"}
	b.domain.Clock = clock
	if b.Host.kvm() {
		clock.Timer = []libvirtxml.DomainTimer{{Name: "pit", TickPolicy: "delay"}, {Name: "rtc", TickPolicy: "catchup"}}
	}
	if v := b.image("hw_time_hpet"); v.given() || b.Host.kvm() {
		clock.Timer = append(clock.Timer, libvirtxml.DomainTimer{Name: "hpet", Present: yesNo(v.isTrue())})
	}
	if !b.windows() {
		return
	}
	clock.Offset = "localtime"
	if b.Host.kvm() {
		clock.Timer = append(clock.Timer, libvirtxml.DomainTimer{Name: "hypervclock", Present: "yes"})
	}
}
