package libvirt

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"maps"
	"os"
	"slices"
	"sync"
	"time"

	golibvirt "github.com/digitalocean/go-libvirt"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt/container"
	"github.com/kilonova-cloud/kilonova/drivers/libvirt/disktool"
	"github.com/kilonova-cloud/kilonova/drivers/libvirt/domain"
	"github.com/kilonova-cloud/kilonova/internal/wait"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// kindContainer is the kind of a container's root disk. Its file has a name of its own, so that the host never
// mounts a disk which a virtual machine has written.
const kindContainer = "container"

// attachEvery is how often the driver looks for containers that it does not serve: those that it finds at its
// start, and those that have rebooted themselves.
const attachEvery = time.Second

// containerMethods are those of optional that work for containers.
var containerMethods = []string{"ConsoleEndpoint", "Pause", "Rebuild", "Redefine", "SetLease", "Unpause",
	driver.MethodReadCounters}

func (c *Config) containers() bool { return c.VirtType == VirtLXC }

func (c *Config) maxProcesses() int { return cmp.Or(c.MaxProcesses, 4096) }

// containerKeys are the settings that apply to containers. The agent sets kvm_probe_timeout by itself.
var containerKeys = []string{"virt_type", "uri", "socket", "instances_dir", "state_dir", "console_log_kib",
	"soft_reboot_timeout", "shutdown_retry", "call_timeout", "min_free_disk_mib", "kvm_probe_timeout",
	"max_processes"}

// checkContainerKeys refuses the settings of virtual machines on a host with containers.
func (c *Config) checkContainerKeys(settings []byte) error {
	var given map[string]any
	if !c.containers() || json.Unmarshal(settings, &given) != nil {
		return nil
	}
	if c.DiskIO == "auto" { // leaves the choice to the driver; init, join and -dev set it for any virt_type
		delete(given, "disk_io")
	}
	for _, key := range slices.Sorted(maps.Keys(given)) {
		if given[key] != nil && !slices.Contains(containerKeys, key) {
			return invalid("%s does not apply to virt_type lxc", key)
		}
	}
	return nil
}

// runsContainers reports whether the driver is configured for containers.
func (d *Driver) runsContainers() bool {
	h, err := d.configured()
	return err == nil && h.cfg.containers()
}

// CheckMethod implements driver.MethodLimiter.
func (d *Driver) CheckMethod(name string) error {
	if d.runsContainers() && !slices.Contains(containerMethods, name) &&
		(slices.Contains(optional, name) || slices.Contains(optionalInterfaces, name)) {
		return driver.Errorf(driver.KindNotSupported, "%s is not supported for containers (virt_type lxc)", name)
	}
	return nil
}

// readContainerFacts completes f for a host with LXC, whose version is that of the kernel.
func (h *host) readContainerFacts(s *session, f *facts) (err error) {
	f.host.VirtType, f.kvmDevice = domain.LXC, h.hasKVMDevice()
	f.kvm = passed("kvm", "guests are containers, as virt_type says")
	if check, ok := h.checkArchitecture(); ok {
		f.kvm = check
	}
	f.owner = containerRoot(domain.FirstID) // stands for all ranges in the checks of directories
	f.qemuVersion, err = s.ConnectGetVersion()
	return err
}

// makeRootFS makes the root disk of a container: a new file system with the files of the image. The image itself
// is never mounted.
func (h *host) makeRootFS(ctx context.Context, spec *driver.InstanceSpec, size int64) error {
	f := newFolder(h.cfg.InstancesDir, spec.InstanceID)
	dir := f.file(domain.RootFS)
	return h.storage.create(ctx, spec.InstanceID, domain.Root, size, nil, func(fresh *domain.Disk) error {
		if err := container.Unmount(dir); err != nil { // of an interrupted attempt
			return err
		}
		rootID, err := reserveIDs(h.cfg.InstancesDir, spec.InstanceID)
		if err != nil {
			return err
		}
		if err := f.prepare(containerRoot(rootID), h.selinux); err != nil {
			return err
		}
		if _, err := disktool.Run(ctx, "mkfs.ext4", "-q", "-F", "-m", "0", fresh.Path); err != nil {
			return err
		}
		archive, err := os.Open(spec.Image.Path)
		if err != nil {
			return err
		}
		defer archive.Close()
		if err := container.Mount(ctx, fresh.Path, dir); err != nil {
			return err
		}
		return errors.Join(container.Unpack(ctx, archive, dir, size, rootID), container.Unmount(dir))
	})
}

// startContainer is powerOn for a container that is off.
func (h *host) startContainer(ctx context.Context, g *guest) error {
	what := describe("start", g.id)
	root, err := h.rootDisk(ctx, g.id, g, nil)
	if err != nil {
		return err
	}
	if err := errors.Join(container.Mount(ctx, root.Path, g.folder.file(domain.RootFS)),
		removeFiles(g.folder.started())); err != nil {
		return fileError(what, err)
	}
	if err := do(ctx, h.slow, what, func(s *session) error { return s.DomainCreate(g.domain) }); err != nil {
		return err
	}
	if err := h.attach(ctx, g.id); err != nil && ctx.Err() == nil { // its init would wait for ever
		return errors.Join(fileError(what, err), h.powerOff(ctx, g))
	}
	return errors.Join(ctx.Err(), fileError(what, g.folder.noteStart()))
}

// attachments has what the driver serves of running containers.
type attachments struct {
	mu   sync.Mutex                       // is held while one is made
	byID map[string]*container.Attachment // by instance id
}

// attach serves the console and the interfaces of a container's present run, unless the driver does so already.
func (h *host) attach(ctx context.Context, id string) error {
	h.attached.mu.Lock()
	defer h.attached.mu.Unlock()
	g, err := h.find(ctx, id)
	if err != nil || g == nil || h.ctx.Err() != nil {
		return err
	}
	live, err := h.liveXML(ctx, g)
	if err != nil || live.ID == nil || len(live.Devices.Consoles) == 0 {
		return err
	}
	if old := h.attached.byID[id]; old != nil {
		if old.Controller == *live.ID {
			return nil
		}
		old.Close()
		delete(h.attached.byID, id)
	}
	a, err := container.Attach(*live.ID, live.Devices.Consoles[0].TTY, g.folder.sockets(), domain.LinksOf(live),
		h.cfg.maxProcesses(), func() { h.boundConsoleLog(g.folder.consoleLog()) })
	if err == nil {
		h.attached.byID[id] = a
	}
	return err
}

// serveContainers keeps every running container attached, until the host stops.
func (h *host) serveContainers() {
	defer h.detachAll()
	for more := true; more; more = wait.Sleep(h.ctx, attachEvery) {
		for _, id := range h.unattached() {
			if err := h.attach(h.ctx, id); err != nil && h.ctx.Err() == nil {
				h.log.Warn("container not connected, retrying", "instance_id", id, "error", err)
			}
		}
		h.renewLimits()
	}
}

func (h *host) renewLimits() {
	h.attached.mu.Lock()
	defer h.attached.mu.Unlock()
	for id, a := range h.attached.byID {
		err := a.Cgroup.Limit(h.cfg.maxProcesses())
		if err != nil && !errors.Is(err, os.ErrNotExist) { // the container may just have ended
			h.log.Warn("processes of container not limited, retrying", "instance_id", id, "error", err)
		}
	}
}

// unattached returns the running containers that have no attachment, and forgets the attachments of ended runs.
func (h *host) unattached() (ids []string) {
	h.attached.mu.Lock()
	defer h.attached.mu.Unlock()
	running, err := call(h.ctx, h.link, "list the containers", func(s *session) ([]golibvirt.Domain, error) {
		domains, _, err := s.ConnectListAllDomains(1, golibvirt.ConnectListDomainsActive)
		return domains, err
	})
	if err != nil { // the fingerprint reports it
		return nil
	}
	controllers := map[string]int{}
	for _, d := range running {
		controllers[instanceOf(d)] = int(d.ID)
	}
	for id, a := range h.attached.byID {
		if a.Controller != controllers[id] {
			a.Close()
			delete(h.attached.byID, id)
		}
	}
	for id := range controllers {
		if id != "" && h.attached.byID[id] == nil && h.hasFolder(id) {
			ids = append(ids, id)
		}
	}
	return ids
}

func (h *host) detachAll() {
	h.attached.mu.Lock()
	defer h.attached.mu.Unlock()
	for _, a := range h.attached.byID {
		a.Close()
	}
	clear(h.attached.byID)
}
