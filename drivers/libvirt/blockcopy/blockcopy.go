// Package blockcopy moves the disk of a running guest to another place, with a block job of libvirt.
package blockcopy

import (
	golibvirt "github.com/digitalocean/go-libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// Jobs has the calls of libvirt for block jobs.
type Jobs interface {
	DomainBlockCopy(d golibvirt.Domain, disk, destination string, params []golibvirt.TypedParam,
		flags golibvirt.DomainBlockCopyFlags) error
	DomainBlockJobAbort(d golibvirt.Domain, disk string, flags golibvirt.DomainBlockJobAbortFlags) error
}

// Move is the move of one disk. It keeps little state, so a new Move continues what another has begun.
type Move struct {
	Domain golibvirt.Domain
	// To has the source and the format that the disk gets. That storage must exist, and is overwritten.
	To *libvirtxml.DomainDisk

	started bool
}

// Done reports whether a disk is at the new place, and has no job.
func (m *Move) Done(disk *libvirtxml.DomainDisk) bool {
	return disk.Mirror == nil && samePlace(disk.Source, m.To.Source)
}

// Pivots reports whether the next step changes the disk to the new place.
func (m *Move) Pivots(disk *libvirtxml.DomainDisk) bool {
	return disk.Mirror != nil && disk.Mirror.Ready == "yes" && samePlace(disk.Mirror.Source, m.To.Source)
}

// Advance takes the next step for a disk, which is as libvirt shows it now. It does not wait.
func (m *Move) Advance(jobs Jobs, disk *libvirtxml.DomainDisk) error {
	name := disk.Target.Dev
	switch mirror := disk.Mirror; {
	case m.Done(disk):
	case mirror == nil && m.started:
		return driver.Errorf(driver.KindInternal, "the copy of disk %s has failed; see the log of QEMU", name)
	case mirror == nil:
		m.started = true
		return m.start(jobs, name)
	case mirror.Ready == "pivot" || mirror.Ready == "abort": // the job is ending
	case !samePlace(mirror.Source, m.To.Source):
		return jobs.DomainBlockJobAbort(m.Domain, name, golibvirt.DomainBlockJobAbortAsync)
	case m.Pivots(disk):
		return jobs.DomainBlockJobAbort(m.Domain, name,
			golibvirt.DomainBlockJobAbortAsync|golibvirt.DomainBlockJobAbortPivot)
	}
	return nil
}

func (m *Move) start(jobs Jobs, name string) error {
	text, err := (&libvirtxml.DomainDisk{Source: m.To.Source, BackingStore: m.To.BackingStore,
		Driver: &libvirtxml.DomainDiskDriver{Type: m.To.Driver.Type}}).Marshal()
	if err != nil {
		return driver.Errorf(driver.KindInternal, "write the XML of disk %s: %v", name, err)
	}
	// A transient job ends with the guest, which then keeps its old disk. With synchronous writes the
	// copy ends however fast the guest writes.
	return jobs.DomainBlockCopy(m.Domain, name, text, nil, golibvirt.DomainBlockCopyReuseExt|
		golibvirt.DomainBlockCopyTransientJob|golibvirt.DomainBlockCopySynchronousWrites)
}

func samePlace(a, b *libvirtxml.DomainDiskSource) bool { return placeOf(a) == placeOf(b) }

// placeOf identifies the storage of a source, without what libvirt adds to a source.
func placeOf(s *libvirtxml.DomainDiskSource) string {
	switch {
	case s == nil:
	case s.File != nil:
		return s.File.File
	case s.Block != nil:
		return s.Block.Dev
	case s.Network != nil:
		place := s.Network.Protocol + ":" + s.Network.Name
		if s.Network.Protocol != "rbd" && len(s.Network.Hosts) > 0 { // the monitors of Ceph change
			place += "@" + s.Network.Hosts[0].Name + s.Network.Hosts[0].Socket
		}
		return place
	}
	return ""
}
