package libvirt

import (
	"context"
	"encoding/json"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt/kvmprobe"
	"github.com/kilonova-cloud/kilonova/plugins/atomicfile"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// kvmVerdict records a probe that ran. It spares further probes until the machine boots again or
// gets another QEMU, and keeps the host from falling back to emulation after that.
type kvmVerdict struct {
	BootID   string `json:"boot_id"`
	Emulator string `json:"emulator"` // path and time of change
	Works    bool   `json:"works"`
}

// cureEmulation makes emulation the operator's choice. The file's name puts it after the others.
const cureEmulation = `printf 'plugin "libvirt" {\n  config {\n    virt_type = "qemu"\n  }\n}\n' ` +
	"> /etc/kilonova/zz-emulation.hcl\nsystemctl try-reload-or-restart kilonova"

// chooseVirtType sets f.host.VirtType and f.kvm. It needs the emulator and the owner in f. That
// /dev/kvm is there, and that libvirt offers KVM, proves nothing: there are machines on which a guest
// then hangs at its first instruction. So a guest is tried.
func (h *host) chooseVirtType(ctx context.Context, f *facts) error {
	f.kvmDevice = h.hasKVMDevice()
	if check, ok := h.checkArchitecture(); ok {
		f.host.VirtType, f.kvm = string(VirtQEMU), check
		return nil
	}
	if h.cfg.VirtType == VirtQEMU {
		f.host.VirtType, f.kvm = string(VirtQEMU), passed("kvm", "guests are emulated, as virt_type says")
		return nil
	}
	var last kvmVerdict
	if raw, err := os.ReadFile(h.kvmVerdictFile()); err == nil {
		_ = json.Unmarshal(raw, &last) // a damaged file counts as none
	}
	reason, cure := "", cureEmulation
	if !f.kvmDevice {
		reason, cure = whyNoKVMDevice(h.root)
	} else if h.cfg.VirtType == VirtAuto {
		if reason = h.probeKVM(ctx, f.emulator, last); reason != "" && last.Works {
			reason += "; the driver keeps trying"
		}
	}
	if reason == "" && !f.offersKVM {
		reason = "libvirt does not offer KVM to QEMU's user"
		cure = lines("chown root:kvm /dev/kvm", "chmod g+rw /dev/kvm", "usermod -aG kvm "+f.owner.name(),
			cureLibvirt(h.root, nil))
	}
	if cure == cureEmulation && (last.Works || h.cfg.VirtType == VirtKVM) {
		cure = "" // emulation would outlast a busy moment, or the repair of the firmware's settings
	}
	f.host.VirtType = string(VirtKVM)
	f.kvm = driver.HostCheck{Name: "kvm", Cure: cure, Blocks: driver.AbilityInstances}
	switch {
	case reason == "":
		f.kvm = passed("kvm", "guests run on KVM")
	case h.cfg.VirtType == VirtKVM:
		f.kvm.Text = "virt_type is kvm, and " + reason
	case last.Works:
		f.kvm.Text = "KVM has worked on this host, and " + reason
	default:
		f.host.VirtType, f.kvm.Blocks = string(VirtQEMU), ""
		f.kvm.Text = "guests are emulated, which is many times slower: " + reason
		if f.kvmDevice && h.failedProbes < len(probePauses) {
			f.nextProbe = time.Now().Add(probePauses[h.failedProbes])
			h.failedProbes++
		}
	}
	if f.kvm.Blocks != "" {
		f.nextProbe = time.Now().Add(refreshEvery)
	}
	return ctx.Err()
}

// checkArchitecture returns a failed check if the host is not x86-64, where KVM cannot run the guests.
func (h *host) checkArchitecture() (driver.HostCheck, bool) {
	if h.arch == "amd64" {
		return driver.HostCheck{}, false
	}
	check := driver.HostCheck{Name: "kvm", Passed: h.cfg.VirtType == VirtQEMU}
	if h.cfg.VirtType == VirtKVM || h.cfg.containers() {
		check.Text = fmt.Sprintf("this machine is %s, and virt_type %s needs x86-64", h.arch, h.cfg.VirtType)
		check.Blocks = driver.AbilityInstances
		return check, true
	}
	check.Text = fmt.Sprintf("this machine is %s, and Kilonova uses KVM only on x86-64: every guest is emulated, "+
		"also one for %[1]s, which is many times slower", h.arch)
	return check, true
}

// probePauses are the times between the probes of a host that has /dev/kvm and emulates. The first
// probe runs while libvirt starts, and a busy machine can miss its deadline.
var probePauses = []time.Duration{time.Minute, 5 * time.Minute}

// triesKVMAgain reports whether what f says of KVM may be out of date.
func (h *host) triesKVMAgain(f *facts, now time.Time) bool {
	return f.kvmDevice != h.hasKVMDevice() || !f.nextProbe.IsZero() && now.After(f.nextProbe)
}

func (h *host) kvmVerdictFile() string { return filepath.Join(h.cfg.StateDir, "kvm-probe.json") }

func (h *host) hasKVMDevice() bool { return exists(h.root, "dev/kvm") }

// probeKVM returns why a guest does not run on KVM, or "". A failure is not recorded: a machine that
// is busy may miss the deadline once.
func (h *host) probeKVM(ctx context.Context, emulator string, last kvmVerdict) string {
	info, err := os.Stat(emulator)
	if err != nil {
		return err.Error()
	}
	boot, _ := fs.ReadFile(h.root, "proc/sys/kernel/random/boot_id")
	verdict := kvmVerdict{BootID: strings.TrimSpace(string(boot)), Works: true,
		Emulator: fmt.Sprintf("%s %d", emulator, info.ModTime().Unix())}
	if verdict == last && verdict.BootID != "" && !h.readOnly {
		return ""
	}
	reason := kvmprobe.Run(ctx, emulator, "kvm", time.Duration(h.cfg.KVMProbeTimeout))
	if reason == "" && !h.readOnly {
		raw, _ := json.Marshal(verdict) // of strings and a boolean
		if err := atomicfile.Write(h.kvmVerdictFile(), raw, 0o600); err != nil {
			h.log.Warn("result of the KVM probe not recorded", "error", err)
		}
	}
	return reason
}

var virtualisationFlag = regexp.MustCompile(`(?m)^flags\s*:.*\b(vmx|svm)\b`)

// whyNoKVMDevice returns a cure that loads the module for the processor, if that can run guests.
func whyNoKVMDevice(root fs.FS) (reason, cure string) {
	reason = "this machine has no /dev/kvm"
	info, _ := fs.ReadFile(root, "proc/cpuinfo")
	match := virtualisationFlag.FindSubmatch(info)
	if match == nil {
		return reason + "; for KVM, turn on VT-x or SVM in the firmware, or nested virtualisation in the " +
			"hypervisor that runs this machine", cureEmulation
	}
	module := map[string]string{"vmx": "kvm_intel", "svm": "kvm_amd"}[string(match[1])]
	// udev gives the device its group a moment after the module has made it.
	return reason, lines("modprobe "+module, "udevadm settle")
}
