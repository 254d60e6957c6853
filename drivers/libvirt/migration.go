package libvirt

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"time"

	golibvirt "github.com/digitalocean/go-libvirt"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt/domain"
	"github.com/kilonova-cloud/kilonova/plugins/atomicfile"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
	"github.com/kilonova-cloud/kilonova/plugins/plainfile"
)

// This file has the checks of a live migration. migration_source.go sends the guest, and
// migration_destination.go receives it.

// handshake is the check data of a live migration. The destination fills in its part, then the source.
type handshake struct {
	Dest   destination `json:"dest"`
	Source source      `json:"source"`
}

type destination struct {
	Host     string `json:"host"`
	URI      string `json:"uri"`
	Address  string `json:"address"` // in the form of a URI's host
	Listen   string `json:"listen"`  // IP address for QEMU; "" for all
	Folder   string `json:"folder"`
	Emulator string `json:"emulator"`
	VNC      string `json:"vnc"`
	// Sockets is the path of Folder for sockets. Only drivers of 0.2.0 read it: they refuse a long Folder without it.
	Sockets string `json:"sockets,omitempty"`
	// Disks are where the guest's disks will be.
	Disks map[domain.Role]*domain.Disk `json:"disks"`
	// Pool is how the destination reaches disks in Ceph, which stay where they are.
	Pool *domain.Pool `json:"pool,omitempty"`
	// Volumes are as the destination reaches them, without their secrets.
	Volumes []driver.Volume `json:"volumes,omitempty"`
	// Placement has the processors and memory that the guest will get.
	Placement *driver.Placement `json:"placement"`
	// Probe is a file with the content Secret, by which the source sees whether the storage is shared.
	Probe  string `json:"probe"`
	Secret string `json:"secret"`
	Shares bool   `json:"shares"` // shared_storage
}

type source struct {
	Folder   string `json:"folder"`
	Shared   bool   `json:"shared"`
	VirtType string `json:"virt_type"`
	Machine  string `json:"machine"`
	CPU      string `json:"cpu"` // XML
	// QEMU is the version of a QEMU that emulates every feature it knows for the guest; otherwise 0.
	QEMU uint64 `json:"qemu,omitempty"`
	// Sizes has the bytes of each disk that moves.
	Sizes map[domain.Role]int64 `json:"sizes"`
	// Pooled has the numbers of the disks in Ceph.
	Pooled map[domain.Role]int `json:"pooled,omitempty"`
	// Files are those of plainFiles that the guest's process has open or has loaded.
	Files     []string  `json:"files"`
	StartedAt time.Time `json:"started_at"`
}

func (k *handshake) answer() *driver.MigrateCheck {
	data, _ := json.Marshal(k) // of strings and numbers
	return &driver.MigrateCheck{OK: true, Data: data}
}

func refusal(format string, args ...any) (*driver.MigrateCheck, error) {
	return &driver.MigrateCheck{Reason: fmt.Sprintf(format, args...)}, nil
}

func handshakeOf(req *driver.MigrateRequest) (*handshake, error) {
	k := &handshake{}
	if err := json.Unmarshal(req.CheckData, k); err != nil || k.Dest.URI == "" || req.Spec == nil {
		return nil, invalid("instance %s: the other host of the migration does not have the libvirt driver",
			req.InstanceID)
	}
	return k, checkMigrationURI(k.Dest.URI)
}

func (h *host) probeFile(id string) string { return filepath.Join(h.cfg.InstancesDir, ".probe-"+id) }

// CheckMigrateDestination tells the source how to reach this host, and where the guest's files will be.
func (d *Driver) CheckMigrateDestination(ctx context.Context,
	req *driver.MigrateRequest) (*driver.MigrateCheck, error) {
	h, g, unlock, err := d.beginArrival(ctx, req.InstanceRef)
	if err != nil {
		return nil, err
	}
	defer unlock()
	if g != nil {
		return refusal("the instance is on this host already")
	}
	platform, _, err := h.platform(ctx)
	if err != nil {
		return nil, err
	}
	address := cmp.Or(h.cfg.MigrationAddress, req.Destination)
	if strings.Contains(address, ":") {
		address = "[" + address + "]"
	}
	dest := destination{Host: hostname(), URI: strings.ReplaceAll(h.cfg.MigrationURI, "%s", address),
		Address: address, Folder: newFolder(h.cfg.InstancesDir, req.InstanceID).path(), Emulator: platform.Emulator,
		VNC: h.cfg.VNC, Disks: map[domain.Role]*domain.Disk{}, Probe: h.probeFile(req.InstanceID),
		Secret: rand.Text(), Shares: h.cfg.SharedStorage}
	dest.Sockets = folder(dest.Folder).sockets()
	dest.Listen = localIP(strings.Trim(address, "[]"))
	if req.Spec != nil {
		dest.Placement = req.Spec.Placement
		for _, v := range req.Spec.Volumes {
			dest.Volumes = append(dest.Volumes, v.WithoutSecrets())
		}
	}
	for _, role := range diskRoles {
		dest.Disks[role] = h.storage.place(req.InstanceID, role, h.kindFor(req.Spec))
	}
	if p := h.storage.pool; p != nil {
		dest.Pool = p.access(req.InstanceID)
	}
	if err := atomicfile.Write(dest.Probe, []byte(dest.Secret), 0o600); err != nil {
		return nil, fileError(describe("check the storage for", req.InstanceID), err)
	}
	return (&handshake{Dest: dest}).answer(), nil
}

// localIP returns address if this host can listen on it. It returns "" for a name, which may resolve
// differently here, and for an address behind NAT.
func localIP(address string) string {
	if net.ParseIP(address) == nil {
		return ""
	}
	l, err := net.Listen("tcp", net.JoinHostPort(address, "0"))
	if err != nil {
		return ""
	}
	_ = l.Close()
	return address
}

// CheckMigrateSource describes the running guest for the destination.
func (d *Driver) CheckMigrateSource(ctx context.Context, req *driver.MigrateRequest) (*driver.MigrateCheck, error) {
	h, g, unlock, err := d.beginPower(ctx, req.InstanceRef)
	if err != nil {
		return nil, err
	}
	defer unlock()
	k, err := handshakeOf(req)
	if err != nil {
		return refusal("%v", err)
	}
	p, err := h.settled(ctx, g)
	if err != nil {
		return nil, err
	}
	if !p.on() || g.meta.Rescue != "" {
		return refusal("the guest does not run, or is in rescue")
	}
	// QEMU writes the variables to the destination's file only when the guest runs there.
	uefi := isFile(g.folder.file(domain.NVRAM)) || isFile(g.folder.file(domain.SecureNVRAM))
	if uefi && p.state == golibvirt.DomainPaused {
		return refusal("a paused guest could lose its UEFI variables; unpause it first")
	}
	if err := cmp.Or(h.checkOwnDisks(g), checkVolumesMove(g, &k.Dest)); err != nil {
		return refusal("%v", err)
	}
	if root := k.Dest.Disks[domain.Root]; g.encrypted() && (root == nil || root.Secret == "") {
		return refusal("host %s would not encrypt the guest's disks; upgrade it", k.Dest.Host)
	}
	if slices.ContainsFunc(g.disks, func(d guestDisk) bool { return d.inPool() && !d.readOnly }) &&
		(k.Dest.Pool == nil || k.Dest.Pool.Name != h.cfg.RBDPool) {
		return refusal("the guest's disks are in the pool %s of Ceph, which host %s does not use", h.cfg.RBDPool,
			k.Dest.Host)
	}
	if hasContent(h.probeFile(g.id), k.Dest.Secret) {
		return refusal("%v", sameDirError(k.Dest.Host))
	}
	k.Source = source{Folder: g.folder.path(), Machine: g.machine,
		StartedAt: g.folder.startedAt(), Shared: h.cfg.SharedStorage && k.Dest.Shares &&
			filepath.Base(k.Dest.Probe) == filepath.Base(h.probeFile(g.id)) && hasContent(k.Dest.Probe, k.Dest.Secret)}
	if k.Source.Shared && h.cache != "none" && h.cache != "directsync" {
		return refusal("disk_cache %s could lose data on shared storage; it may be none or directsync", h.cache)
	}
	if err := h.describeSource(ctx, g, &k.Source); err != nil {
		return nil, err
	}
	return k.answer(), nil
}

// checkVolumesMove refuses a guest with a volume that the destination lacks, or that this host's page
// cache could hide writes of.
func checkVolumesMove(g *guest, dest *destination) error {
	for _, disk := range g.volumes {
		id, cache := domain.VolumeID(&disk), disk.Driver.Cache
		if dest.volume(id) == nil {
			return conflict("volume %s is not connected on host %s", id, dest.Host)
		}
		if disk.Source.Network == nil && disk.ReadOnly == nil && cache != "none" && cache != "directsync" {
			return conflict("volume %s has the cache mode %s, which could lose data (want none or directsync)", id,
				cache)
		}
	}
	return nil
}

// volume returns the volume with an id, or nil.
func (d *destination) volume(id string) *driver.Volume {
	if i := slices.IndexFunc(d.Volumes, func(v driver.Volume) bool { return v.ID == id }); i >= 0 {
		return &d.Volumes[i]
	}
	return nil
}

func hasContent(path, content string) bool {
	raw, err := plainfile.Read(path)
	return err == nil && string(raw) == content
}

// describeSource adds the guest's processor, disks and files.
func (h *host) describeSource(ctx context.Context, g *guest, s *source) error {
	running, err := h.migratableXML(ctx, g)
	if err != nil {
		return err
	}
	s.VirtType = running.Type
	if s.VirtType == string(VirtQEMU) && running.CPU != nil && running.CPU.Mode == "maximum" {
		known, err := h.hypervisor(ctx)
		if err != nil {
			return err
		}
		s.QEMU = known.qemuVersion
	}
	if running.CPU != nil && running.CPU.Model != nil { // libvirt checks the other modes when the copy begins
		cpu := *running.CPU
		cpu.Topology, cpu.Numa = nil, nil
		if s.CPU, err = cpu.Marshal(); err != nil {
			return driver.Errorf(driver.KindInternal, "describe the processor of instance %s: %v", g.id, err)
		}
	}
	s.Sizes, s.Pooled = map[domain.Role]int64{}, map[domain.Role]int{}
	for _, disk := range g.disks {
		role := h.roleOf(g.id, disk.path)
		if role == "" {
			continue
		}
		if disk.inPool() {
			s.Pooled[role] = readNumber(g.folder.path(), role)
			continue
		}
		if s.Sizes[role], err = call(ctx, h.link, describe("measure a disk of", g.id), func(c *session) (int64, error) {
			_, capacity, _, err := c.DomainGetBlockInfo(g.domain, disk.target, 0)
			return int64(capacity), err
		}); err != nil {
			return err
		}
	}
	for _, name := range []string{isoFile, kernelFile, ramdiskFile} {
		if g.folder.existing(name) != "" {
			s.Files = append(s.Files, name)
		}
	}
	return nil
}
