// Package simulator is a Hyper-V host for tests. It implements wmi.Service and wmi.Machine, in the
// caller's process or over a socket, and is never linked into kilonova.
//
// It follows Microsoft's reference and was never compared with Windows; package probe does that. Where the
// reference is silent, it accepts only the forms of calls that os-win, libvirt or libhvee use.
// Disks are real VHDX files, for which it needs qemu-img. Time is that of package time, so
// testing/synctest controls it.
package simulator

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"time"
)

// Config describes a host. Each zero value has a default.
type Config struct {
	Name     string
	Seed     uint64   // decides which calls start a job, and other choices of Hyper-V
	Switches []string // names of the virtual switches

	Delay          time.Duration // of an ordinary job; 0 is 2 ms
	BootDelay      time.Duration // until a guest is ready, and until it has shut down; 0 is Delay
	MergeDelay     time.Duration // of the merge after a checkpoint's removal; 0 is 5 Delays
	MigrationDelay time.Duration // 0 is 5 Delays
	// Outage is the time for which calls fail after RestartVMMS. Lists are then empty for as long.
	Outage time.Duration

	MemoryMiB     int64  // 0 is 256 GiB
	DiskGiB       int64  // 0 is 1 TiB
	VCPUs         int    // 0 is 16
	Vendor        string // of the processors; "" is GenuineIntel
	Version       string // of Windows; "" is 10.0.20348
	VMVersion     int    // configuration version of new VMs, and the highest that runs; 0 is 10
	NewDiskPolicy uint16 // 1 brings new disks online; 0 is 2

	Workgroup     bool // the host is in no domain
	DeniesPeers   bool // the accounts of other hosts have no rights in its Hyper-V
	DiscoveryCHAP bool // iSCSI portals list their targets only for credentials that no volume has

	// AnyStorage makes every iSCSI target exist, with LUNs 0 to 31, and every file on every SMB
	// share. They accept any credentials.
	AnyStorage bool
	// Log, if set, gets a line for each violation and each refused call.
	Log io.Writer
}

// Host is a simulated Hyper-V host. It is safe for concurrent use.
type Host struct {
	layer
	config Config
	ctx    context.Context // ends with Stop
	cancel context.CancelFunc
	wg     sync.WaitGroup

	mu         sync.Mutex // guards the fields below, and all VMs, jobs and objects
	random     *rand.Rand
	timers     map[*time.Timer]bool
	calls      int
	faults     []Fault
	violations []string

	fixed   []*object // services, switches, templates and hardware
	storage []*object // of iSCSI and SMB; lost with the power
	jobs    []*object
	vms     []*vm
	watches map[*watch]bool
	guests  map[string]GuestMode
	peers   map[string]Peer

	elevated, role, migration bool
	booted                    time.Time
	downUntil, emptyUntil     time.Time // of vmms

	granted     []string
	solid       []fs.FileInfo  // files without the sparse attribute
	merging     map[string]int // files by the number of merges that hold them
	lockedUntil time.Time

	targets  map[string]*target
	shares   map[string]share
	lastDisk int
	scratch  string // directory of the files that AnyStorage invents
}

// New returns a running host. Call Stop when it is not needed any more.
func New(config Config) *Host {
	c := &config
	c.Name, c.Vendor = cmp.Or(c.Name, "HYPERV"), cmp.Or(c.Vendor, "GenuineIntel")
	c.Delay = cmp.Or(c.Delay, 2*time.Millisecond)
	c.BootDelay, c.MergeDelay = cmp.Or(c.BootDelay, c.Delay), cmp.Or(c.MergeDelay, 5*c.Delay)
	c.MigrationDelay = cmp.Or(c.MigrationDelay, 5*c.Delay)
	c.MemoryMiB, c.DiskGiB, c.VCPUs = cmp.Or(c.MemoryMiB, 256<<10), cmp.Or(c.DiskGiB, 1024), cmp.Or(c.VCPUs, 16)
	c.Version, c.VMVersion = cmp.Or(c.Version, "10.0.20348"), cmp.Or(c.VMVersion, 10)
	c.NewDiskPolicy = cmp.Or(c.NewDiskPolicy, 2)
	h := &Host{
		config: config, random: rand.New(rand.NewPCG(c.Seed, 0)), booted: time.Now(),
		elevated: true, role: true, migration: true,
		timers: map[*time.Timer]bool{}, watches: map[*watch]bool{}, guests: map[string]GuestMode{},
		peers: map[string]Peer{}, merging: map[string]int{}, targets: map[string]*target{}, shares: map[string]share{},
	}
	h.layer = layer{h.handle}
	h.ctx, h.cancel = context.WithCancel(context.Background())
	h.addServices()
	h.addHardware()
	return h
}

// Stop ends all goroutines of the host. Later calls fail with wmi.Unreachable.
func (h *Host) Stop() {
	h.locked(func() {
		h.cancel()
		for t := range h.timers {
			t.Stop()
		}
		h.cutWatches()
		for _, v := range h.vms {
			v.hangUp()
		}
	})
	h.wg.Wait()
	_ = os.RemoveAll(h.scratch)
}

func (h *Host) locked(f func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	f()
}

// after calls f later, with the lock held, unless the host has stopped.
func (h *Host) after(d time.Duration, f func()) {
	var t *time.Timer
	t = time.AfterFunc(d, func() {
		h.locked(func() {
			if delete(h.timers, t); h.ctx.Err() == nil {
				f()
			}
		})
	})
	h.timers[t] = true
}

func (h *Host) coin() bool { return h.random.IntN(2) == 0 }

func (h *Host) logf(format string, args ...any) {
	if h.config.Log != nil {
		fmt.Fprintf(h.config.Log, h.config.Name+": "+format+"\n", args...)
	}
}

// Calls returns the number of calls of Query, Get, Associated and Invoke so far.
func (h *Host) Calls() (n int) {
	h.locked(func() { n = h.calls })
	return n
}

// Violations describes the calls that no correct program makes, such as those with an unknown
// class, property or argument, or with a wrong type.
func (h *Host) Violations() (all []string) {
	h.locked(func() { all = slices.Clone(h.violations) })
	return all
}

// VMs returns the sorted ElementNames of all VMs, including planned ones.
func (h *Host) VMs() (names []string) {
	h.locked(func() {
		for _, v := range h.vms {
			names = append(names, v.system.name())
		}
	})
	slices.Sort(names)
	return names
}

// SetElevated gives or takes the caller's rights. Without them, Hyper-V's lists are empty.
func (h *Host) SetElevated(on bool) { h.locked(func() { h.elevated = on }) }

// SetRoleInstalled adds or removes Hyper-V's namespace, service and counters.
func (h *Host) SetRoleInstalled(on bool) { h.locked(func() { h.role = on }) }

// SetMigration enables or disables live migration.
func (h *Host) SetMigration(on bool) { h.locked(func() { h.migration = on }) }

func (h *Host) addFixed(class string, values props) *object {
	h.fixed = append(h.fixed, h.newObject(class, values))
	return h.fixed[len(h.fixed)-1]
}

func (h *Host) addServices() {
	name := h.config.Name
	h.addFixed(systemClass, props{
		"Name": name, "ElementName": name, "EnabledState": running, "OperationalStatus": []int{2}, "HealthState": 5,
	})
	h.addFixed("Msvm_VirtualSystemManagementService", props{"Name": "vmms"})
	h.addFixed("Msvm_VirtualEthernetSwitchManagementService", props{"Name": "nvspwmi"})
	h.addFixed("Msvm_ImageManagementService", props{"Name": "vhdsvc"})
	h.addFixed("Msvm_VirtualSystemSnapshotService", props{"Name": "vssnapsvc"})
	h.addFixed("Msvm_VirtualSystemMigrationService", props{"Name": "migrationwmi"}).live = func(p props) {
		if p["MigrationServiceListenerIPAddressList"] = []any{}; h.migration {
			p["MigrationServiceListenerIPAddressList"] = []any{h.listener()}
		}
	}
	h.addFixed("Msvm_VirtualSystemMigrationServiceSettingData", props{
		"InstanceID": "Microsoft:" + name, "AuthenticationType": 1, "MaximumActiveVirtualSystemMigration": 2,
	}).live = func(p props) { p["EnableVirtualSystemMigration"] = h.migration }
	h.addFixed("Msvm_TerminalServiceSettingData", props{"InstanceID": "Microsoft:" + name, "ListenerPort": 2179})
	h.addFixed("Win32_Service", props{"Name": "vmms"}).live = func(p props) {
		if p["State"] = "Running"; time.Now().Before(h.downUntil) {
			p["State"] = "Stopped"
		}
	}
	h.addFixed("MSFT_InitiatorPort", props{
		"InstanceName": `ROOT\ISCSIPRT\0000_0`, "ConnectionType": 2,
		"NodeAddress": "iqn.1991-05.com.microsoft:" + strings.ToLower(name),
	})
	for _, name := range h.config.Switches {
		h.addSwitch(name)
	}
	for _, k := range kinds {
		h.fixed = append(h.fixed, h.newDevice(k, `Microsoft:Definition\`+newGUID()+`\Default`, nil))
	}
}
