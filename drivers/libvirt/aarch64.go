package libvirt

import (
	"context"
	"errors"
	"io/fs"
	"slices"

	golibvirt "github.com/digitalocean/go-libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt/domain"
	"github.com/kilonova-cloud/kilonova/drivers/libvirt/inventory"
	"github.com/kilonova-cloud/kilonova/packaging"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// readAArch64 returns what the host offers to emulated aarch64 guests, or nil if it lacks their QEMU or their
// firmware. native describes the host's own architecture.
func readAArch64(ctx context.Context, s *session, native *domain.Host, machines []string) (*domain.Host, error) {
	text, err := s.ConnectGetDomainCapabilities(nil, given(domain.AArch64), given(domain.FamilyVirt),
		given(string(VirtQEMU)), 0)
	if errors.As(err, new(golibvirt.Error)) {
		return nil, nil
	}
	caps := &libvirtxml.DomainCaps{}
	if err == nil {
		err = caps.Unmarshal(text)
	}
	if err != nil || caps.OS == nil || !slices.Contains(enumValues(caps.OS.Enums, "firmware"), "efi") {
		return nil, err
	}
	host := &domain.Host{VirtType: string(VirtQEMU), Emulator: caps.Path, CacheMode: native.CacheMode,
		Machines: machines, MissingProtocols: native.MissingProtocols, Libvirt: native.Libvirt,
		UEFI: []string{domain.FamilyVirt}}
	readDeviceCaps(caps, host)
	host.Devices, err = inventory.QEMUDevices(ctx, caps.Path)
	return host, err
}

// checkAArch64 is only a warning: the host then does not report the architecture.
func checkAArch64(root fs.FS, known *facts) driver.HostCheck {
	if known.host.AArch64 != nil {
		return passed(domain.AArch64, "aarch64 guests are emulated")
	}
	return driver.HostCheck{Name: domain.AArch64, Text: "libvirt finds no QEMU or no UEFI firmware for aarch64 guests",
		Cure: lines(packaging.KindOf(root).Install("qemu-system-arm qemu-efi-aarch64",
			"qemu-system-aarch64 edk2-aarch64"), cureLibvirt(root, nil))}
}
