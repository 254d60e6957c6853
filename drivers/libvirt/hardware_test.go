//go:build linux

package libvirt

import (
	"context"
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"uuid"

	golibvirt "github.com/digitalocean/go-libvirt"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt/domain"
	"github.com/kilonova-cloud/kilonova/drivers/libvirt/domain/domaintest"
	"github.com/kilonova-cloud/kilonova/drivers/libvirt/gate"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

var startAll = flag.Bool("start-all", false, "TestHardwareCases also starts and suspends each guest (minutes)")

// workbench gives plans to libvirt directly, without the driver's lifecycle.
type workbench struct {
	bed      *testBed
	host     *host
	session  *session
	platform *domain.Host
	owner    fileOwner
}

func newWorkbench(t *testing.T) *workbench {
	w := &workbench{bed: realBed(t)}
	h, err := w.bed.driver(t).configured()
	require.NoError(t, err)
	w.host = h
	w.platform, w.owner, err = h.platform(t.Context())
	require.NoError(t, err)
	w.session, err = h.slow.session(t.Context())
	require.NoError(t, err)
	return w
}

// needFirmware skips or fails the test on a machine without OVMF or swtpm, as realBed does.
func (w *workbench) needFirmware(t *testing.T) {
	if w.platform.SecureBoot && len(w.platform.TPMVersions) > 0 {
		return
	}
	const missing = "libvirt finds no OVMF or no swtpm; run scripts/deps/install test"
	require.NotEqual(t, "1", os.Getenv("KILONOVA_TEST_LIBVIRT"), missing)
	t.Skip(missing)
}

// plan returns the plan of a request for this host, with blank disks.
func (w *workbench) plan(t *testing.T, request string) *domain.Plan {
	dir, err := os.MkdirTemp(w.bed.dir, "hw")
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, os.RemoveAll(dir)) })
	require.NoError(t, w.owner.take(dir))
	plan := domaintest.Plan(t, request, w.platform, dir)
	plan.Spec.InstanceID, plan.Name = uuid.NewV4().String(), filepath.Base(dir)
	for i, disk := range plan.Disks {
		require.NoError(t, os.WriteFile(disk.Path, nil, 0o600))
		require.NoError(t, os.Truncate(disk.Path, 1<<20))
		if disk.Secret != "" && *startAll {
			plan.Disks[i].Secret, plan.Spec.Key = domain.DiskSecret(plan.Spec.InstanceID), []byte("key")
			out, err := exec.Command("qemu-img", "create", "--object", "secret,id=s,data=key", "-f", "qcow2", "-o",
				"encrypt.format=luks,encrypt.key-secret=s,encrypt.iter-time=10", disk.Path, "1M").CombinedOutput()
			require.NoError(t, err, "%s", out)
		}
		require.NoError(t, w.owner.take(disk.Path))
	}
	if plan.Kernel != "" {
		require.NoError(t, copyFile(filepath.Join(guestDir, "kernel"), plan.Kernel))
		require.NoError(t, copyFile(filepath.Join(guestDir, "ramdisk"), plan.Ramdisk))
	}
	return plan
}

// define has libvirt check and store a plan until the test ends.
func (w *workbench) define(t *testing.T, plan *domain.Plan) golibvirt.Domain {
	built, err := plan.Build()
	require.NoError(t, err)
	text, err := built.Marshal()
	require.NoError(t, err)
	for _, secret := range domain.KeySecrets(plan.Spec) {
		defined, err := w.session.SecretDefineXML(secret.XML, 0)
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, w.session.SecretUndefine(defined)) })
		require.NoError(t, w.session.SecretSetValue(defined, secret.Value, 0))
	}
	handle, err := defineDomain(w.session, text, golibvirt.DomainDefineValidate)
	require.NoError(t, err)
	t.Cleanup(func() {
		_ = w.session.DomainDestroy(handle) // most do not run
		require.NoError(t, w.session.DomainUndefineFlags(handle,
			golibvirt.DomainUndefineManagedSave|golibvirt.DomainUndefineNvram))
	})
	return handle
}

// startAndSuspend shows that QEMU accepts the devices, and can save and load their state, which a
// live migration needs too. The guest stays paused and so costs no processor time.
func (w *workbench) startAndSuspend(t *testing.T, handle golibvirt.Domain) {
	_, err := w.session.DomainCreateWithFlags(handle, uint32(golibvirt.DomainStartPaused))
	require.NoError(t, err)
	require.NoError(t, w.session.DomainManagedSave(handle, 0))
	_, err = w.session.DomainCreateWithFlags(handle, uint32(golibvirt.DomainStartPaused))
	require.NoError(t, err)
}

// requireMayArrive checks that the gate of a destination knows all that the driver and libvirt put in a definition.
func (w *workbench) requireMayArrive(t *testing.T, plan *domain.Plan, handle golibvirt.Domain) {
	text, err := w.session.DomainGetXMLDesc(handle, golibvirt.DomainXMLMigratable)
	require.NoError(t, err)
	permit := w.host.permit(plan.Spec, plan.Host)
	permit.Emulators = append(permit.Emulators, "/usr/bin/qemu-system-aarch64") // its case leaves that to libvirt
	for _, file := range permit.Files {
		permit.Files = append(permit.Files, filepath.Join(plan.Dir, filepath.Base(file)))
	}
	permit.Names = []string{plan.Name}
	stays := false
	for _, disk := range plan.Disks {
		permit.Files, permit.Secrets = append(permit.Files, disk.Path), append(permit.Secrets, disk.Secret)
		if disk.Pool != nil {
			permit.Reached = append(permit.Reached, disk.Pool.ConfigFile)
			permit.Remote = append(permit.Remote, gate.Remote{Protocol: "rbd", Name: disk.Pool.Name, Prefix: true})
			permit.Secrets = append(permit.Secrets, disk.Pool.Secret)
		}
		stays = stays || disk.Base != nil // it would lose that on the way
	}
	err = gate.Permits(func(string) (*gate.Permit, error) { return permit, nil }).Check(text)
	if stays || strings.Contains(text, "type='hostdev'") {
		require.Error(t, err)
	} else {
		require.NoError(t, err, text)
	}
}

// TestHardwareCases defines each golden case that this host supports.
func TestHardwareCases(t *testing.T) {
	w := newWorkbench(t)
	var skipped atomic.Int32
	t.Cleanup(func() { require.Less(t, skipped.Load(), int32(20), "too many cases were skipped to prove much") })
	for _, c := range domaintest.Load(t, filepath.Join("domain", "testdata", "cases")) {
		if strings.HasPrefix(c.Name, "refused-") {
			continue
		}
		t.Run(c.Name, func(t *testing.T) {
			t.Parallel()
			defer func() {
				if t.Skipped() {
					skipped.Add(1)
				}
			}()
			plan := w.plan(t, c.Request)
			_, kvmErr := w.session.ConnectGetDomainCapabilities(nil, nil, nil, given(plan.Host.VirtType), 0)
			switch _, err := plan.Build(); {
			case err != nil:
				t.Skip(err)
			case kvmErr != nil:
				t.Skip(kvmErr)
			case len(plan.Host.SEV.Models) > 0, plan.Host.Libvirt > w.platform.Libvirt,
				plan.Host.StatelessFirmware != w.platform.StatelessFirmware,
				plan.Spec.Placement != nil && len(plan.Spec.Placement.Devices) > 0:
				t.Skip("the case needs other hardware or firmware")
			}
			handle := w.define(t, plan)
			w.requireMayArrive(t, plan, handle)
			// The others need KVM, more processors, taps, volumes or the right to lock memory.
			if *startAll && plan.Host.VirtType == "qemu" && plan.Spec.Placement == nil &&
				plan.Spec.Interfaces == nil && plan.Spec.Volumes == nil && c.Name != "locked-memory" {
				w.startAndSuspend(t, handle)
				w.requireMayArrive(t, plan, handle)
			}
		})
	}
}

// TestHardwareStarts starts a few guests that together have most devices.
func TestHardwareStarts(t *testing.T) {
	w := newWorkbench(t)
	for name, request := range map[string]string{
		"pc": `disks root swap iso config-cd
			image hw_disk_bus=ide
			image hw_video_model=cirrus
			image hw_input_bus=usb
			image hw_usb_model=nec-xhci
			image hw_sound_model=ac97
			image hw_scsi_model=lsilogic
			image os_type=windows
			image hw_time_hpet=false
			flavor hw:boot_menu=true
			flavor hw:serial_port_count=4
			flavor hw:watchdog_action=reset
			flavor hw:hide_hypervisor_id=true
			flavor hw:pmu=false`,
		"secure boot": `disks root iso
			image hw_firmware_type=uefi
			image os_secure_boot=required
			image hw_disk_bus=sata
			image hw_video_model=bochs
			image hw_sound_model=ich9
			flavor hw:viommu_model=intel`,
		"virtio": `disks rescue root config-cd
			rescue hw_rescue_bus=usb
			image hw_disk_bus=scsi
			image hw_cdrom_bus=scsi
			image hw_input_bus=virtio
			image hw_video_model=virtio
			flavor hw:viommu_model=virtio
			flavor hw_rng:rate_bytes=64
			flavor quota:disk_total_iops_sec=100`,
		"placed": `spec {"VCPUs": 2, "Placement": {"CPUs": [[0], [0]], "EmulatorCPUs": [0]}}
			spec {"Placement": {"Cells": [{"CPUs": [0], "MemoryMiB": 256}, {"CPUs": [1], "MemoryMiB": 256}]}}`,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if strings.Contains(request, "uefi") {
				w.needFirmware(t)
			}
			w.startAndSuspend(t, w.define(t, w.plan(t, request)))
		})
	}
}

// TestHardwareKernel boots the test guest without a boot loader, on q35, and lets it panic.
func TestHardwareKernel(t *testing.T) {
	w := newWorkbench(t)
	plan := w.plan(t, `kernel
		spec {"VCPUs": 1, "MemoryMiB": 128}
		image hw_machine_type=q35
		image os_command_line=console=ttyS0 quiet no_timer_check`)
	plan.Disks[0].Format = "qcow2"
	require.NoError(t, copyFile(w.bed.image, plan.Disks[0].Path))
	handle := w.define(t, plan)
	require.NoError(t, w.session.DomainCreate(handle))
	eventually(t, bootTime, func() string {
		log, err := os.ReadFile(filepath.Join(plan.Dir, domain.ConsoleLog))
		if err == nil && strings.Contains(string(log), "KILONOVA-GUEST: hostname=guest") {
			return ""
		}
		return "the guest has not booted:\n" + string(log)
	})

	// The guest does not load the pvpanic driver, so the monitor writes to the device's port. QEMU may
	// end before it answers.
	const hmp = 1
	_, _ = w.session.QEMUDomainMonitorCommand(handle, "o /b 0x505 1", hmp)
	eventually(t, bootTime, func() string {
		state, reason, err := w.session.DomainGetState(handle, 0)
		require.NoError(t, err)
		if p := (power{state: golibvirt.DomainState(state), reason: reason}); p.on() ||
			p.driverState() != driver.PowerCrashed {
			return "the guest is not off and crashed"
		}
		return ""
	})
}

// TestHardwareUEFI boots the test guest through the driver, with UEFI and a TPM.
func TestHardwareUEFI(t *testing.T) {
	w := newWorkbench(t)
	w.needFirmware(t)
	d, spec := w.bed.driver(t), w.bed.spec(t, "uefi")
	spec.MemoryMiB = 256
	spec.ImageProperties = map[string]string{"hw_firmware_type": "uefi", "hw_tpm_version": "2.0"}
	t.Cleanup(func() {
		require.NoError(t, d.Destroy(context.Background(),
			&driver.DestroyRequest{InstanceRef: operation(spec, "end"), DestroyDisks: true}))
	})
	_, err := d.Create(t.Context(), spec)
	require.NoError(t, err)
	id := spec.InstanceID
	waitConsole(t, d, id, "KILONOVA-GUEST-READY", 1)
	l := logIn(t, d, id)
	defer l.close()
	l.run("echo efi=$(cat /sys/firmware/efi/fw_platform_size) tpm=$(cat /sys/class/tpm/tpm0/tpm_version_major)")
	l.run("echo serial=$(cat /sys/block/vda/serial)")
	// The guest compares, because QEMU logs a byte twice when a long output has filled the console's socket.
	l.require("grep -w sse4_2 /proc/cpuinfo | grep -w popcnt | grep -qw avx2")
	require.Contains(t, console(t, d, id), "efi=64 tpm=2")
	require.Contains(t, console(t, d, id), "serial=root")
	require.FileExists(t, filepath.Join(w.bed.dir, "i", id, domain.NVRAM))

	health, err := d.Fingerprint(t.Context())
	require.NoError(t, err)
	traits := waitHealth(t, health, true).Traits
	require.Subset(t, traits, []string{"COMPUTE_FIRMWARE_UEFI", "COMPUTE_SECURITY_TPM_2_0",
		"COMPUTE_SECURITY_UEFI_SECURE_BOOT", "COMPUTE_STORAGE_BUS_IDE"})
}
