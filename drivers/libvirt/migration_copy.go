package libvirt

import (
	"cmp"
	"encoding/xml"
	"fmt"
	"net"
	"regexp"
	"slices"
	"strings"
	"time"

	golibvirt "github.com/digitalocean/go-libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt/domain"
	"github.com/kilonova-cloud/kilonova/internal/wait"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// flatten copies the base image into the root disk of a guest on shared storage, because the
// destination cannot read this host's images.
func (h *host) flatten(t *transfer, g *guest, k *handshake) error {
	i := slices.IndexFunc(g.disks, func(d guestDisk) bool { return d.base != nil })
	if !k.Source.Shared || i < 0 {
		return nil
	}
	what, target, begun := describe("copy the base image into the disk of", g.id), g.disks[i].target, false
	return wait.Poll(h.ctx, wait.Every(transferPoll), func() (bool, error) {
		now, err := h.mustFind(h.ctx, g.id)
		if err != nil || now.disks[i].base == nil {
			return true, err
		}
		return false, do(h.ctx, h.link, what, func(s *session) error {
			found, _, _, _, _, err := s.DomainGetBlockJobInfo(g.domain, target, 0)
			switch {
			case err != nil:
				return err
			case t.abort.Load():
				_ = s.DomainBlockJobAbort(g.domain, target, 0) // there may be none
				return conflict("the migration was aborted")
			case found != 0:
				return nil
			case begun:
				text, err := s.DomainGetXMLDesc(g.domain, 0)
				if err == nil && strings.Contains(text, g.disks[i].base.Path) {
					return driver.Errorf(driver.KindInternal, "%s: QEMU did not finish; is there room?", what)
				}
				return err
			}
			begun = true
			return s.DomainBlockPull(g.domain, target, 0, 0)
		})
	})
}

// arrivalXML returns the guest's definition for the destination, and the names of the disks to copy.
func (h *host) arrivalXML(g *guest, k *handshake, spec *driver.InstanceSpec) (text string, copied []string, err error) {
	moved, err := h.migratableXML(h.ctx, g)
	if err != nil {
		return "", nil, err
	}
	copied = h.relocate(moved, g, k)
	domain.Place(moved, &driver.InstanceSpec{InstanceRef: spec.InstanceRef, Placement: k.Dest.Placement})
	if text, err = moved.Marshal(); err != nil {
		return "", nil, driver.Errorf(driver.KindInternal, "write the domain's XML: %v", err)
	}
	return g.folder.movePaths(text, &k.Dest), copied, nil
}

// distrust matches the error if QEMU does not trust the destination. The first text is from the source's QEMU. libvirt
// may return the second instead, which is from the destination's.
var distrust = regexp.MustCompile(`hasn't got a known issuer|from TLS channel`)

// performTrusting repeats perform, for up to call_timeout, while QEMU does not trust the destination. All QEMUs read
// one file of CAs, from which the agent leaves other hosts out while it starts the QEMU of an arriving guest.
func (h *host) performTrusting(t *transfer, g *guest, k *handshake, spec *driver.InstanceSpec) error {
	err := h.perform(g, k, spec)
	deadline := time.Now().Add(time.Duration(h.cfg.CallTimeout))
	backoff := wait.Backoff{Min: time.Second, Max: 4 * time.Second}
	for err != nil && distrust.MatchString(err.Error()) && !t.copying.Load() && time.Now().Before(deadline) {
		h.log.Info("QEMU does not trust the destination, retrying", "instance_id", g.id, "to", k.Dest.Host)
		if !wait.Sleep(h.ctx, backoff.Next()) || t.abort.Load() {
			break
		}
		err = h.perform(g, k, spec)
	}
	return err
}

// perform returns when libvirtd has moved the guest or has given up.
func (h *host) perform(g *guest, k *handshake, spec *driver.InstanceSpec) error {
	text, copied, err := h.arrivalXML(g, k, spec)
	if err != nil {
		return err
	}
	params, flags := h.transferParams(k, text, copied)
	own := newLink(h.cfg) // the call lasts as long as the copy
	own.timeout = 24 * time.Hour
	defer own.close()
	err = do(h.ctx, own, describe("migrate", g.id), func(s *session) error {
		downtime := time.Duration(h.cfg.MigrationDowntime).Milliseconds()
		if err := s.DomainMigrateSetMaxDowntime(g.domain, uint64(downtime), 0); err != nil {
			return err
		}
		_, err := s.DomainMigratePerform3Params(g.domain, golibvirt.OptString{k.Dest.URI}, params, nil, flags)
		return err
	})
	if err != nil && strings.Contains(err.Error(), "Failed to connect to remote libvirt URI") {
		return fmt.Errorf("%w; libvirtd on the destination must listen there, or set its live_migration_uri", err)
	}
	return err
}

func escaped(text string) string {
	var b strings.Builder
	_ = xml.EscapeText(&b, []byte(text)) // a Builder does not fail
	return b.String()
}

// relocate points the devices of a guest at what the destination has prepared. It returns the names of
// the disks to copy.
func (h *host) relocate(d *libvirtxml.Domain, g *guest, k *handshake) (copied []string) {
	if d.OS.Type.Arch == domain.Arch { // the handshake has no other emulator
		d.Devices.Emulator = k.Dest.Emulator
	}
	for i := range d.Devices.Disks {
		disk := &d.Devices.Disks[i]
		if v := k.Dest.volume(domain.VolumeID(disk)); v != nil {
			domain.MoveVolume(disk, g.id, v)
			continue
		}
		old := guestDiskOf(disk)
		there := k.Dest.Disks[h.roleOf(g.id, old.path)]
		switch {
		case there != nil && old.inPool():
			there = &domain.Disk{Path: old.path, Format: "raw", Pool: k.Dest.Pool}
		case there != nil && !k.Source.Shared:
			copied = append(copied, old.target)
		case old.isConfigDrive():
			there = &domain.Disk{Path: folder(k.Dest.Folder).file(configFile), Format: "raw"}
		case old.path == "" || old.inPool():
			continue
		default:
			there = &domain.Disk{Path: old.path, Format: disk.Driver.Type} // it keeps its name in the folder
			if old.encrypted {
				there.Secret = domain.DiskSecret(g.id)
			}
		}
		disk.Source, disk.BackingStore, disk.Driver.Type = there.Source(), there.BackingStore(), there.Format
		disk.Auth, disk.Encryption = nil, nil // libvirt may repeat those of the source here
	}
	for _, graphics := range d.Devices.Graphics {
		if vnc := graphics.VNC; vnc != nil && vnc.Listen != "" && net.ParseIP(k.Dest.VNC) != nil {
			vnc.Listen, vnc.Listeners = k.Dest.VNC, nil
		}
	}
	return copied
}

// transferParams returns the arguments of a migration. The gate of an older destination refuses further parameters.
func (h *host) transferParams(k *handshake, text string, copied []string) ([]golibvirt.TypedParam,
	golibvirt.DomainMigrateFlags) {
	var params []golibvirt.TypedParam
	add := func(field string, v *golibvirt.TypedParamValue) {
		params = append(params, golibvirt.TypedParam{Field: field, Value: *v})
	}
	add(golibvirt.MigrateParamDestXML, golibvirt.NewTypedParamValueString(text))
	add(golibvirt.MigrateParamPersistXML, golibvirt.NewTypedParamValueString(text))
	add(golibvirt.MigrateParamURI, golibvirt.NewTypedParamValueString("tcp://"+k.Dest.Address))
	bandwidth := cmp.Or(h.cfg.MigrationBandwidth, unlimitedMiB)
	add(golibvirt.MigrateParamBandwidth, golibvirt.NewTypedParamValueUllong(bandwidth))
	address := strings.Trim(k.Dest.Address, "[]")
	if k.Dest.Listen != "" {
		add(golibvirt.MigrateParamListenAddress, golibvirt.NewTypedParamValueString(k.Dest.Listen))
	}
	// With parallel connections, libvirt 9.0 gives QEMU no name to verify for the copy of disks.
	if *h.cfg.MigrationTLS {
		add(golibvirt.MigrateParamTLSDestination, golibvirt.NewTypedParamValueString(address))
	}
	for _, target := range copied {
		add(golibvirt.MigrateParamMigrateDisks, golibvirt.NewTypedParamValueString(target))
	}
	if n := h.cfg.MigrationConnections; n > 1 {
		add(golibvirt.MigrateParamParallelConnections, golibvirt.NewTypedParamValueInt(n))
	}
	shared := k.Source.Shared ||
		slices.ContainsFunc(k.Dest.Volumes, func(v driver.Volume) bool { return v.File != nil || v.NFS != nil })
	flags := golibvirt.MigrateLive | golibvirt.MigratePeer2peer | golibvirt.MigratePersistDest |
		golibvirt.MigrateUndefineSource | golibvirt.MigrateAbortOnError
	for flag, wanted := range map[golibvirt.DomainMigrateFlags]bool{
		golibvirt.MigrateNonSharedDisk: len(copied) > 0,
		golibvirt.MigrateUnsafe:        shared, // libvirt knows few shared file systems
		golibvirt.MigrateTLS:           *h.cfg.MigrationTLS,
		golibvirt.MigrateParallel:      h.cfg.MigrationConnections > 1,
		golibvirt.MigrateAutoConverge:  *h.cfg.AutoConverge,
		golibvirt.MigratePostcopy:      h.cfg.PostCopy,
	} {
		if wanted {
			flags |= flag
		}
	}
	return params, flags
}
