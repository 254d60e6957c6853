package libvirt

import (
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
	"uuid"

	"libvirt.org/go/libvirtxml"

	golibvirt "github.com/digitalocean/go-libvirt"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt/domain"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// guest is a domain of ours, as libvirt knows it.
type guest struct {
	id     string // the instance's
	domain golibvirt.Domain
	meta   metadata
	vcpus  int
	memory int64 // MiB
	folder folder

	machine  string      // with its version
	cpuModel string      // "" if its processor has none
	disks    []guestDisk // without volumes
	volumes  []libvirtxml.DomainDisk
	hasTPM   bool

	devices  []driver.AttachedDevice
	nicModel string // of its first interface; "" if it has none
	hasAgent bool   // a QEMU guest agent is connected
}

// generation is that which the guest was defined with; 0 for no guest.
func (g *guest) generation() uint64 {
	if g == nil {
		return 0
	}
	return g.meta.Generation
}

// guestDisk is a disk as a guest's definition has it.
type guestDisk struct {
	path            string // as that of a domain.Disk; "" for other kinds
	target          string // such as vda
	serial          string
	block, readOnly bool
	encrypted       bool
	base            *domain.Disk
}

func guestDiskOf(d *libvirtxml.DomainDisk) guestDisk {
	disk := guestDisk{path: pathOf(d.Source), serial: d.Serial, readOnly: d.ReadOnly != nil,
		block:     d.Source != nil && d.Source.Block != nil,
		encrypted: d.Encryption != nil || d.Source != nil && d.Source.Encryption != nil}
	if d.Target != nil {
		disk.target = d.Target.Dev
	}
	if b := d.BackingStore; b != nil && b.Format != nil && pathOf(b.Source) != "" {
		disk.base = &domain.Disk{Path: pathOf(b.Source), Format: b.Format.Type}
	}
	return disk
}

func pathOf(s *libvirtxml.DomainDiskSource) string {
	switch {
	case s != nil && s.File != nil:
		return s.File.File
	case s != nil && s.Block != nil:
		return s.Block.Dev
	case s != nil && s.Network != nil && s.Network.Protocol == "rbd":
		return domain.PoolPrefix + s.Network.Name
	}
	return ""
}

func (d *guestDisk) inPool() bool { return strings.HasPrefix(d.path, domain.PoolPrefix) }

func (d *guestDisk) isConfigDrive() bool {
	return d.serial == string(domain.ConfigDisk) || d.serial == string(domain.ConfigCD) ||
		d.serial == "" && d.readOnly // defined before disks had serials
}

// disk returns the guest's disk with a path, or nil.
func (g *guest) disk(path string) *guestDisk {
	if i := slices.IndexFunc(g.disks, func(d guestDisk) bool { return d.path == path }); i >= 0 {
		return &g.disks[i]
	}
	return nil
}

// base returns the base image with a path from the definition of g, or nil. g may be nil.
func (g *guest) base(path string) *domain.Disk {
	for i := 0; g != nil && i < len(g.disks); i++ {
		if b := g.disks[i].base; b != nil && b.Path == path {
			return b
		}
	}
	return nil
}

// description is the part of a domain's XML that is read back.
type description struct {
	Metadata struct {
		Inner string `xml:",innerxml"`
	} `xml:"metadata"`
	Memory struct {
		Unit  string `xml:"unit,attr"`
		Value int64  `xml:",chardata"`
	} `xml:"memory"`
	VCPU struct {
		Current int `xml:"current,attr"`
		Value   int `xml:",chardata"`
	} `xml:"vcpu"`
	Machine struct {
		Name string `xml:"machine,attr"`
	} `xml:"os>type"`
	CPUModel   string                  `xml:"cpu>model"`
	Disks      []libvirtxml.DomainDisk `xml:"devices>disk"`
	TPMs       []struct{}              `xml:"devices>tpm"`
	Interfaces []struct {
		Alias struct {
			Name string `xml:"name,attr"`
		} `xml:"alias"`
		Target struct {
			Device string `xml:"dev,attr"`
		} `xml:"target"`
		Model struct {
			Type string `xml:"type,attr"`
		} `xml:"model"`
		Address address `xml:"address"`
	} `xml:"devices>interface"`
	Channels []struct {
		Name  string `xml:"name,attr"`
		State string `xml:"state,attr"`
	} `xml:"devices>channel>target"`
}

// address is a device's place in the guest. libvirt writes the numbers in hexadecimal with a
// prefix.
type address struct {
	Type     string `xml:"type,attr"`
	Domain   string `xml:"domain,attr"`
	Bus      string `xml:"bus,attr"`
	Slot     string `xml:"slot,attr"`
	Function string `xml:"function,attr"`
}

// pci returns the address as guests write it, such as 0000:00:03.0, or "".
func (a *address) pci() string {
	if a.Type != "pci" {
		return ""
	}
	var numbers [4]uint64
	for i, text := range []string{a.Domain, a.Bus, a.Slot, a.Function} {
		n, err := strconv.ParseUint(text, 0, 16)
		if err != nil {
			return ""
		}
		numbers[i] = n
	}
	return fmt.Sprintf(domain.PCIFormat, numbers[0], numbers[1], numbers[2], numbers[3])
}

// attached lists the interfaces that the cluster gave to the guest.
func (d *description) attached() []driver.AttachedDevice {
	var devices []driver.AttachedDevice
	for _, nic := range d.Interfaces {
		id, ours := strings.CutPrefix(nic.Alias.Name, domain.AliasPrefix)
		if !ours {
			continue
		}
		device := driver.AttachedDevice{ID: id, Name: nic.Target.Device}
		if at := nic.Address.pci(); at != "" {
			device.Bus, device.Address = "pci", at
		}
		devices = append(devices, device)
	}
	return devices
}

// foreignError says that the domain of an instance belongs to somebody else, who keeps it in
// another folder.
type foreignError struct{ folder string }

func (e *foreignError) Error() string {
	if e.folder == "" {
		return "its domain was not made by a Kilonova driver"
	}
	return "its domain belongs to the driver with the folder " + e.folder
}

// parseGuest reads a domain's XML. The error is foreignError when the domain is not this driver's.
func (h *host) parseGuest(handle golibvirt.Domain, text string) (*guest, error) {
	id := instanceOf(handle)
	if id == "" {
		return nil, &foreignError{}
	}
	d := &description{}
	if err := xml.Unmarshal([]byte(text), d); err != nil {
		return nil, driver.Errorf(driver.KindInternal, "the XML of domain %s is not understood: %v", handle.Name, err)
	}
	meta, err := parseMetadata(d.Metadata.Inner)
	if err != nil {
		return nil, driver.Errorf(driver.KindInternal, "the metadata of domain %s is not understood: %v", handle.Name,
			err)
	}
	f := newFolder(h.cfg.InstancesDir, id)
	if meta == nil {
		return nil, &foreignError{}
	}
	if meta.Folder != f.path() {
		return nil, &foreignError{folder: meta.Folder}
	}
	g := &guest{id: id, domain: handle, meta: *meta, folder: f, vcpus: d.VCPU.Value, memory: d.Memory.Value / 1024}
	g.devices = d.attached()
	for _, c := range d.Channels {
		g.hasAgent = g.hasAgent || c.Name == domain.AgentChannel && c.State == "connected"
	}
	if len(d.Interfaces) > 0 {
		g.nicModel = d.Interfaces[0].Model.Type
	}
	if d.VCPU.Current > 0 {
		g.vcpus = d.VCPU.Current
	}
	for i := range d.Disks {
		if disk := &d.Disks[i]; domain.VolumeID(disk) == "" {
			g.disks = append(g.disks, guestDiskOf(disk))
		} else {
			g.volumes, g.devices = append(g.volumes, *disk), append(g.devices, domain.VolumeDevice(disk))
		}
	}
	g.machine, g.cpuModel, g.hasTPM = d.Machine.Name, d.CPUModel, len(d.TPMs) > 0
	return g, nil
}

// find returns the instance's guest, or nil when there is none or it is somebody else's. Errors are
// never ErrNotFound.
func (h *host) find(ctx context.Context, id string) (*guest, error) {
	g, err := h.findAny(ctx, id)
	var foreign *foreignError
	if isKind(err, driver.KindNotFound) || errors.As(err, &foreign) {
		return nil, nil
	}
	return g, err
}

// findAny is find that tells somebody else's guest (foreignError) from none (ErrNotFound).
func (h *host) findAny(ctx context.Context, id string) (*guest, error) {
	if !isInstanceID(id) {
		return nil, notFound(id)
	}
	type found struct {
		domain golibvirt.Domain
		text   string
	}
	f, err := call(ctx, h.link, describe("look up", id), func(s *session) (found, error) {
		domain, err := s.DomainLookupByUUID(golibvirt.UUID(uuid.MustParse(id)))
		if err != nil {
			return found{}, err
		}
		text, err := s.DomainGetXMLDesc(domain, 0)
		return found{domain, text}, err
	})
	if err != nil {
		return nil, err
	}
	return h.parseGuest(f.domain, f.text)
}

// mustFind is find with ErrNotFound for a guest that is not there.
func (h *host) mustFind(ctx context.Context, id string) (*guest, error) {
	g, err := h.find(ctx, id)
	if err == nil && g == nil {
		err = notFound(id)
	}
	return g, err
}

// list returns the status of every guest of ours. A guest that vanishes meanwhile is left out.
func (h *host) list(ctx context.Context) ([]*driver.InstanceStatus, error) {
	domains, err := call(ctx, h.link, "list the domains", func(s *session) ([]golibvirt.Domain, error) {
		domains, _, err := s.ConnectListAllDomains(1,
			golibvirt.ConnectListDomainsActive|golibvirt.ConnectListDomainsInactive)
		return domains, err
	})
	if err != nil {
		return nil, err
	}
	statuses := []*driver.InstanceStatus{}
	for _, domain := range domains {
		if instanceOf(domain) == "" {
			continue
		}
		text, err := call(ctx, h.link, "read domain "+domain.Name, func(s *session) (string, error) {
			return s.DomainGetXMLDesc(domain, 0)
		})
		var status *driver.InstanceStatus
		if err == nil {
			var g *guest
			if g, err = h.parseGuest(domain, text); err == nil {
				status, err = h.status(ctx, g)
			}
		}
		var foreign *foreignError
		if isKind(err, driver.KindNotFound) || errors.As(err, &foreign) {
			continue
		}
		if err != nil {
			return nil, err
		}
		statuses = append(statuses, status)
	}
	return statuses, nil
}

// power is a guest's state as libvirt has it.
type power struct {
	state  golibvirt.DomainState
	reason int32
	saved  bool // its memory is on disk; only looked at when it is off
}

func (h *host) power(ctx context.Context, g *guest) (power, error) {
	return call(ctx, h.link, describe("read the state of", g.id), func(s *session) (power, error) {
		state, reason, err := s.DomainGetState(g.domain, 0)
		p := power{state: golibvirt.DomainState(state), reason: reason}
		if err == nil && p.state == golibvirt.DomainShutoff {
			var saved int32
			saved, err = s.DomainHasManagedSaveImage(g.domain, 0)
			p.saved = saved == 1
		}
		return p, err
	})
}

// status reads the guest's state and puts it together with what its definition says.
func (h *host) status(ctx context.Context, g *guest) (*driver.InstanceStatus, error) {
	p, err := h.power(ctx, g)
	if err != nil {
		return nil, err
	}
	if p.state == golibvirt.DomainPaused && isFile(g.folder.borrowing()) {
		p = power{state: golibvirt.DomainRunning}
	}
	generation, err := h.fences.Generation(g.id)
	if err != nil {
		return nil, err
	}
	status := &driver.InstanceStatus{
		InstanceID:     g.id,
		Power:          p.driverState(),
		Generation:     max(generation, g.meta.Generation),
		OperationID:    g.meta.Operation,
		Reason:         p.text(),
		VCPUs:          g.vcpus,
		MemoryMiB:      g.memory,
		MachineType:    g.machine,
		HypervisorName: g.domain.Name,
		Devices:        g.devices,
		Damage:         h.damage(g),
	}
	if p.on() {
		status.StartedAt = g.folder.startedAt().Truncate(time.Millisecond)
	}
	return status, nil
}

// on says whether a hypervisor process runs for the guest.
func (p power) on() bool {
	switch p.state {
	case golibvirt.DomainShutoff, golibvirt.DomainNostate:
		return false
	default:
		return true
	}
}

// starting says whether the hypervisor process is being made ready.
func (p power) starting() bool {
	return p.state == golibvirt.DomainPaused &&
		golibvirt.DomainPausedReason(p.reason) == golibvirt.DomainPausedStartingUp
}

// ioError says whether QEMU has paused the guest because a disk failed.
func (p power) ioError() bool {
	return p.state == golibvirt.DomainPaused && golibvirt.DomainPausedReason(p.reason) == golibvirt.DomainPausedIoerror
}

func (p power) driverState() driver.PowerState {
	switch p.state {
	case golibvirt.DomainRunning, golibvirt.DomainBlocked:
		return driver.PowerRunning
	case golibvirt.DomainPaused:
		if p.starting() {
			return driver.PowerNoState
		}
		return driver.PowerPaused
	case golibvirt.DomainShutdown:
		return driver.PowerShutdown
	case golibvirt.DomainShutoff:
		switch {
		case p.saved:
			return driver.PowerSuspended
		case golibvirt.DomainShutoffReason(p.reason) == golibvirt.DomainShutoffCrashed:
			return driver.PowerCrashed
		}
		return driver.PowerShutdown
	case golibvirt.DomainCrashed:
		return driver.PowerCrashed
	case golibvirt.DomainPmsuspended:
		return driver.PowerSuspended
	default:
		return driver.PowerNoState
	}
}

// text says why the guest is in its state, where libvirt knows more than the state itself says.
func (p power) text() string {
	switch p.state {
	case golibvirt.DomainPaused:
		switch golibvirt.DomainPausedReason(p.reason) {
		case golibvirt.DomainPausedStartingUp:
			return "being started"
		case golibvirt.DomainPausedIoerror:
			return "paused by the hypervisor after an I/O error of its disk"
		case golibvirt.DomainPausedWatchdog:
			return "paused by its watchdog"
		case golibvirt.DomainPausedUser:
			return "paused on request"
		}
	case golibvirt.DomainShutdown:
		return "shutting down"
	case golibvirt.DomainShutoff:
		switch golibvirt.DomainShutoffReason(p.reason) {
		case golibvirt.DomainShutoffShutdown:
			return "the guest shut down"
		case golibvirt.DomainShutoffDestroyed:
			return driver.ReasonPowerCut
		case golibvirt.DomainShutoffCrashed:
			return "its kernel panicked, or the hypervisor process ended unexpectedly"
		case golibvirt.DomainShutoffSaved:
			return "its memory is saved on disk"
		case golibvirt.DomainShutoffFailed:
			return "the last start failed"
		}
	}
	return ""
}
