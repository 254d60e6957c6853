package hyperv

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/kilonova-cloud/kilonova/drivers/hyperv/wmi"
	"github.com/kilonova-cloud/kilonova/internal/wait"
	"github.com/kilonova-cloud/kilonova/plugins/diskspace"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

const (
	fingerprintEvery = 10 * time.Second
	diskCheck        = "disk"
)

// facts is what the driver has last learned about the host.
type facts struct {
	mu          sync.Mutex
	fingerprint *driver.Fingerprint // nil before the first
	boot        time.Time
}

func (f *facts) bootTime() time.Time {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.boot
}

// Fingerprint implements driver.Driver.
func (d *Driver) Fingerprint(ctx context.Context) (<-chan *driver.Fingerprint, error) {
	h, err := d.configured()
	if err != nil {
		return nil, err
	}
	h.facts.mu.Lock()
	defer h.facts.mu.Unlock()
	return d.fingerprints.Subscribe(ctx, 1, h.facts.fingerprint), nil
}

// reportHost publishes a fingerprint at once, and then whenever one differs from the last.
func (h *host) reportHost() {
	for last := (&driver.Fingerprint{}); ; {
		f := h.fingerprint(h.ctx, last)
		if !f.Healthy && wait.Sleep(h.ctx, 100*time.Millisecond) { // one lost answer must not take the host out
			f = h.fingerprint(h.ctx, last)
		}
		if h.ctx.Err() != nil {
			return
		}
		if !reflect.DeepEqual(f, last) {
			h.log.Info("host health", "healthy", f.Healthy, "description", f.HealthDescription)
			h.facts.mu.Lock()
			h.facts.fingerprint, last = f, f
			h.fingerprints.Publish(f)
			h.facts.mu.Unlock()
		}
		if !wait.Sleep(h.ctx, fingerprintEvery) {
			return
		}
	}
}

// fingerprint describes the host. What cannot be read stays as it was last.
func (h *host) fingerprint(ctx context.Context, last *driver.Fingerprint) *driver.Fingerprint {
	f := *last
	f.HypervisorType, f.Architectures = Name, []string{"x86_64", "i686"}
	f.Attributes = map[string]string{"driver.hyperv.instances_dir": h.cfg.InstancesDir}
	f.Checks = []driver.HostCheck{h.checkHyperV(ctx), h.checkInventory(ctx, &f), h.checkQemuImg(), h.checkDisk()}
	if f.Checks[0].Passed {
		f.Checks = append(f.Checks, h.checkSwitches(ctx, &f), h.checkMigration(ctx), h.checkISCSI(ctx))
	}
	var blocking, others []string
	for _, check := range f.Checks {
		// A full disk only stops new instances. The agent does not reconcile the guests of an unhealthy driver.
		if !check.Passed && check.Blocks == driver.AbilityInstances && check.Name != diskCheck {
			blocking = append(blocking, check.Text)
		} else if !check.Passed {
			others = append(others, check.Text)
		}
	}
	f.Healthy = len(blocking) == 0
	f.HealthDescription = cmp.Or(strings.Join(blocking, "; "), strings.Join(others, "; "))
	return &f
}

// outcome returns a check that has found text, or has failed with err.
func outcome(name, text string, err error, blocks driver.Ability, cure string) driver.HostCheck {
	if err == nil {
		return driver.HostCheck{Name: name, Passed: true, Text: text}
	}
	return driver.HostCheck{Name: name, Text: err.Error(), Blocks: blocks, Cure: cure}
}

func (h *host) checkHyperV(ctx context.Context) driver.HostCheck {
	_, err := first(list[object](ctx, h, systemService))
	cure := ""
	if errors.Is(err, errNoRole) {
		cure = "Install-WindowsFeature Hyper-V -IncludeManagementTools -Restart"
	} else if err != nil {
		s, _ := query[struct{ State string }](ctx, h, wmi.CIMV2, "SELECT State FROM Win32_Service WHERE Name = 'vmms'")
		if len(s) > 0 && s[0].State != "Running" {
			err, cure = fmt.Errorf("the service vmms of Hyper-V is not running: %s", s[0].State), "Start-Service vmms"
		}
	}
	return outcome("hyperv", "Hyper-V answers", err, driver.AbilityInstances, cure)
}

type operatingSystem struct {
	CSName, Version        string
	TotalVisibleMemorySize uint64 // KiB
	LastBootUpTime         time.Time
}

func (h *host) operatingSystem(ctx context.Context) (operatingSystem, error) {
	return first(query[operatingSystem](ctx, h, wmi.CIMV2,
		"SELECT CSName, Version, TotalVisibleMemorySize, LastBootUpTime FROM Win32_OperatingSystem"))
}

// checkInventory counts the processors, memory and disk of the host into f.
func (h *host) checkInventory(ctx context.Context, f *driver.Fingerprint) driver.HostCheck {
	system, err := h.operatingSystem(ctx)
	// LoadPercentage, which * would select, takes a second for each socket.
	sockets, socketsErr := query[struct {
		Name, Manufacturer                       string
		NumberOfCores, NumberOfLogicalProcessors uint32
	}](ctx, h, wmi.CIMV2, "SELECT Name, Manufacturer, NumberOfCores, NumberOfLogicalProcessors FROM Win32_Processor")
	cpu, socketsErr := first(sockets, socketsErr)
	disk, _, diskErr := h.machine.Space(h.cfg.InstancesDir)
	if err = cmp.Or(err, socketsErr, diskErr); err == nil {
		var major, minor, build int64
		_, _ = fmt.Sscanf(system.Version, "%d.%d.%d", &major, &minor, &build)
		f.HypervisorHostname, f.HypervisorVersion = system.CSName, major*1e6+minor*1e3+build
		f.Inventory = driver.Inventory{MemoryMiB: int64(system.TotalVisibleMemorySize >> 10), DiskGiB: disk >> 30}
		for _, s := range sockets {
			f.Inventory.VCPUs += int(s.NumberOfLogicalProcessors)
		}
		f.CPU = driver.CPUInfo{Arch: "x86_64", Model: strings.TrimSpace(cpu.Name), Vendor: cpu.Manufacturer,
			Sockets: len(sockets), Cores: int(cpu.NumberOfCores),
			Threads: int(cpu.NumberOfLogicalProcessors / max(cpu.NumberOfCores, 1))}
		h.facts.mu.Lock()
		h.facts.boot = system.LastBootUpTime
		h.facts.mu.Unlock()
	}
	return outcome("windows", "Windows "+system.Version, err, driver.AbilityInstances, "")
}

// checkDisk stops new instances at the reserve of instances_dir, which need not be on the agent's volume.
func (h *host) checkDisk() driver.HostCheck {
	var err error
	// The text has no free space, because each change of it would be a new fingerprint.
	if full, ok := errors.AsType[*diskspace.FullError](diskspace.Check(h.cfg.InstancesDir, 0)); ok {
		err = fmt.Errorf("%s has less than %d MiB free: enlarge its volume or delete files", h.cfg.InstancesDir,
			full.Reserve>>20)
	}
	return outcome(diskCheck, h.cfg.InstancesDir+" has room", err, driver.AbilityInstances, "")
}

func (h *host) checkQemuImg() driver.HostCheck {
	path, err := h.qemuImg()
	return outcome("qemu-img", path, err, driver.AbilityInstances, "")
}

func (h *host) checkSwitches(ctx context.Context, f *driver.Fingerprint) driver.HostCheck {
	all, err := list[virtualSwitch](ctx, h, switchClass)
	var names []string
	for _, s := range all {
		names = append(names, s.ElementName)
	}
	slices.Sort(names)
	var blocks driver.Ability
	if err == nil {
		f.Switches = names
	}
	if err == nil && len(names) == 0 {
		err, blocks = errors.New("Hyper-V has no virtual switch"), driver.AbilityNetworks
	}
	return outcome("switches", strings.Join(names, ", "), err, blocks,
		"New-VMSwitch -Name External -NetAdapterName (Get-NetAdapter -Physical)[0].Name")
}

func (h *host) checkMigration(ctx context.Context) driver.HostCheck {
	return outcome("migration", "live migration is on; the rights of other hosts are not checked", h.migrates(ctx), "",
		"# Join a domain, and "+needsDelegation+".\nEnable-VMMigration\n"+
			"Set-VMHost -VirtualMachineMigrationAuthenticationType Kerberos -UseAnyNetworkForMigration $true\n"+
			"# For each other host: "+admitCommand(`DOMAIN\HOST$`))
}

// checkISCSI wants an initiator, that guests have their disks, and that Windows mounts no file system of
// a user's volume.
func (h *host) checkISCSI(ctx context.Context) driver.HostCheck {
	name, err := h.initiator(ctx)
	if err == nil && name == "" {
		return outcome("iscsi", "", errors.New("the iSCSI initiator is stopped"), "",
			"Set-Service MSiSCSI -StartupType Automatic\nStart-Service MSiSCSI")
	}
	lost, _ := h.guestsWithLostDisks(ctx) // checkHyperV reports a service that does not answer
	if len(lost) > 0 {
		return outcome("iscsi", "", fmt.Errorf("instances have lost an iSCSI disk: %s", strings.Join(lost, ", ")), "",
			"# When the storage answers again, for each of them:\nopenstack server reboot --hard ID")
	}
	return outcome("iscsi", name, cmp.Or(err, h.keepsDisksOffline(ctx)), "",
		"Set-StorageSetting -NewDiskPolicy OfflineShared")
}
