package libvirt

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"
	"time"

	golibvirt "github.com/digitalocean/go-libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt/domain"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// facts are what libvirtd knows of its host and of QEMU. They do not change while it runs.
type facts struct {
	libvirtVersion, qemuVersion uint64 // major*1e6 + minor*1e3 + micro
	emulator                    string
	owner                       fileOwner
	cpu                         driver.CPUInfo // of the host
	guestFeatures               []string       // that a guest's processor has, by libvirt's names
	host                        domain.Host
	aarch64Machines             []string
	hardwareTraits              []string
	securityModels              []string // such as apparmor

	kvm                  driver.HostCheck // if it blocks the host, the facts about guests are missing
	offersKVM, kvmDevice bool
	nextProbe            time.Time // zero if there is none
}

// readFacts asks libvirtd, and tries KVM. It runs as one call, under its deadline.
func (h *host) readFacts(ctx context.Context, s *session) (*facts, error) {
	cfg := h.cfg
	f := &facts{host: domain.Host{CacheMode: h.cache}, emulator: cfg.Emulator}
	var err error
	if f.libvirtVersion, err = s.ConnectGetLibVersion(); err != nil {
		return nil, err
	}
	text, err := s.ConnectGetCapabilities()
	if err != nil {
		return nil, err
	}
	if err := f.readHost(text); err != nil {
		return nil, err
	}
	if cfg.containers() {
		return f, h.readContainerFacts(s, f)
	}
	if f.emulator == "" {
		return nil, errNoQEMU
	}
	if f.qemuVersion, err = s.ConnectGetVersion(); err != nil {
		return nil, err
	}
	if err := h.chooseVirtType(ctx, f); err != nil || f.kvm.Blocks != "" {
		return f, err
	}
	virtType := VirtType(f.host.VirtType)
	caps, err := domainCaps(s, cfg, virtType, cfg.MachineType)
	if err != nil {
		return nil, err
	}
	f.emulator, f.host.Emulator, f.host.Libvirt = caps.Path, caps.Path, f.libvirtVersion
	if err := readHardware(ctx, s, cfg, caps, &f.host); err != nil {
		return nil, err
	}
	if slices.Contains(cfg.EmulatedArchitectures, domain.AArch64) {
		if f.host.AArch64, err = readAArch64(ctx, s, &f.host, f.aarch64Machines); err != nil {
			return nil, err
		}
	}
	f.hardwareTraits = domain.Traits(&f.host, &cfg.Settings)
	if cfg.ImagesType != "qcow2" && cfg.ImagesType != "raw" { // encrypted disks are files, whose room is not reported
		f.hardwareTraits = slices.DeleteFunc(f.hardwareTraits, func(trait string) bool {
			return strings.HasPrefix(trait, domain.EncryptionTrait)
		})
	}
	if slices.Contains(f.hardwareTraits, domain.EncryptionTrait) {
		f.hardwareTraits = append(f.hardwareTraits, driver.TraitEncryptedImages)
	}
	f.guestFeatures, err = guestFeatures(s, cfg, virtType, caps)
	return f, err
}

// given is libvirt's way to say "whatever you take by default" by an absent string.
func given(value string) golibvirt.OptString {
	if value == "" {
		return nil
	}
	return golibvirt.OptString{value}
}

// readHost reads the host's part of libvirt's capabilities.
func (f *facts) readHost(text string) error {
	caps := &libvirtxml.Caps{}
	if err := caps.Unmarshal(text); err != nil {
		return driver.Errorf(driver.KindInternal, "libvirt's capabilities are not understood: %v", err)
	}
	if cpu := caps.Host.CPU; cpu != nil {
		f.cpu = driver.CPUInfo{Arch: cpu.Arch, Model: cpu.Model, Vendor: cpu.Vendor}
		if t := cpu.Topology; t != nil {
			f.cpu.Sockets, f.cpu.Cores, f.cpu.Threads = t.Sockets, t.Cores, t.Threads
		}
		for _, feature := range cpu.FeatureFlags {
			f.cpu.Features = append(f.cpu.Features, feature.Name)
		}
		slices.Sort(f.cpu.Features)
	}
	for _, model := range caps.Host.SecModel {
		f.securityModels = append(f.securityModels, model.Name)
		for _, label := range model.Labels {
			if model.Name == "dac" && label.Type == "qemu" {
				f.owner = parseOwner(label.Value)
			}
		}
	}
	for _, guest := range caps.Guests {
		if guest.Arch.Name == domain.AArch64 {
			for _, machine := range guest.Arch.Machines {
				f.aarch64Machines = append(f.aarch64Machines, machine.Name)
			}
		}
		if guest.Arch.Name != domain.Arch {
			continue
		}
		for _, kind := range guest.Arch.Domains {
			if kind.Type == string(VirtKVM) {
				f.offersKVM, f.emulator = true, cmp.Or(f.emulator, kind.Emulator)
			}
		}
		f.emulator = cmp.Or(f.emulator, guest.Arch.Emulator)
		for _, machine := range guest.Arch.Machines {
			f.host.Machines = append(f.host.Machines, machine.Name)
		}
	}
	return nil
}

// parseOwner reads libvirt's "+64055:+64055".
func parseOwner(label string) fileOwner {
	user, group, found := strings.Cut(label, ":")
	uid, err1 := strconv.Atoi(strings.TrimPrefix(user, "+"))
	gid, err2 := strconv.Atoi(strings.TrimPrefix(group, "+"))
	return fileOwner{known: found && err1 == nil && err2 == nil, uid: uid, gid: gid}
}

// domainCaps returns what QEMU can give to a guest of a machine type.
func domainCaps(s *session, cfg *Config, virtType VirtType, machine string) (*libvirtxml.DomainCaps, error) {
	text, err := s.ConnectGetDomainCapabilities(given(cfg.Emulator), given(domain.Arch), given(machine),
		given(string(virtType)), 0)
	if err != nil {
		return nil, err
	}
	caps := &libvirtxml.DomainCaps{}
	if err := caps.Unmarshal(text); err != nil {
		return nil, driver.Errorf(driver.KindInternal, "libvirt's domain capabilities are not understood: %v", err)
	}
	return caps, nil
}

// guestFeatures returns what a guest's processor can do, with every feature that a model implies
// spelled out. A libvirt that cannot answer costs the host its HW_CPU traits, not its health.
func guestFeatures(s *session, cfg *Config, virtType VirtType, caps *libvirtxml.DomainCaps) ([]string, error) {
	cpu := guestCPU(cfg, virtType, caps)
	if cpu == nil {
		return nil, nil
	}
	for _, extra := range cfg.CPUFeatures() {
		same := func(f libvirtxml.DomainCPUFeature) bool { return f.Name == extra.Name }
		cpu.Features = append(slices.DeleteFunc(cpu.Features, same), extra)
	}
	text, err := cpu.Marshal()
	if err != nil {
		return nil, err
	}
	text, err = s.ConnectBaselineHypervisorCPU(given(caps.Path), given(domain.Arch), given(cfg.MachineType),
		given(string(virtType)), []string{text}, uint32(golibvirt.ConnectBaselineCPUExpandFeatures))
	if err != nil {
		var answered golibvirt.Error
		if errors.As(err, &answered) {
			return nil, nil
		}
		return nil, err
	}
	expanded := &libvirtxml.DomainCPU{}
	if err := expanded.Unmarshal(text); err != nil {
		return nil, driver.Errorf(driver.KindInternal, "libvirt's baseline processor is not understood: %v", err)
	}
	var features []string
	for _, feature := range expanded.Features {
		if feature.Policy == "require" {
			features = append(features, feature.Name)
		}
	}
	slices.Sort(features)
	return features, nil
}

// guestCPU returns the processor that a guest gets as a model and features; nil when libvirt does
// not say. The modes that follow the host are all taken for host-model, which is the one that
// libvirt spells out.
func guestCPU(cfg *Config, virtType VirtType, caps *libvirtxml.DomainCaps) *libvirtxml.DomainCPU {
	cpu := &libvirtxml.DomainCPU{Mode: "custom", Match: "exact"}
	if mode, model := cfg.CPU(string(virtType), ""); mode == "custom" {
		cpu.Model = &libvirtxml.DomainCPUModel{Fallback: "forbid", Value: model}
		return cpu
	}
	if caps.CPU == nil {
		return nil
	}
	for _, mode := range caps.CPU.Modes {
		if mode.Name != "host-model" || len(mode.Models) == 0 {
			continue
		}
		cpu.Model = &libvirtxml.DomainCPUModel{Fallback: "forbid", Value: mode.Models[0].Name}
		cpu.Vendor = mode.Vendor
		for _, feature := range mode.Features {
			cpu.Features = append(cpu.Features, libvirtxml.DomainCPUFeature(feature))
		}
		return cpu
	}
	return nil
}
