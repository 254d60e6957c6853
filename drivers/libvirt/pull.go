package libvirt

import (
	"context"
	"os"
	"path/filepath"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt/disktool"
	"github.com/kilonova-cloud/kilonova/plugins/confine"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
	"github.com/kilonova-cloud/kilonova/plugins/nbd"
)

// In libvirt's pull mode, a running guest's QEMU exports its disks as of one moment. That needs no copy of them.

const (
	// firstPullingQEMU is the first major version that is known to survive a reader that disconnects. QEMU 7.2
	// aborts, and the guest with it.
	firstPullingQEMU = 10
	// pullSocket is the socket that QEMU makes in the instance's folder. packaging/apparmor/kilonova names it.
	pullSocket = "backup.sock"
)

// survivesReaders asks the guest's own QEMU for its version, which may be older than the installed one.
func (h *host) survivesReaders(ctx context.Context, g *guest) bool {
	known := h.lastFacts()
	if known != nil && known.qemuVersion/1e6 < firstPullingQEMU { // libvirt marks a guest whose monitor was used
		return false
	}
	major, err := h.monitor(ctx, g).Major()
	return err == nil && major >= firstPullingQEMU
}

// beginPull makes QEMU export the disks, and calls begun right after their moment.
func (o *opening) beginPull(ctx context.Context, p power, sources []disktool.Source,
	begun func() error) (disks []driver.OpenedDisk, _ error) {
	f := o.guest.folder
	job := &backupJob{socket: filepath.Join(f.sockets(), pullSocket)}
	files, err := o.beginJob(ctx, p, job, sources)
	if err != nil {
		return nil, err
	}
	if err := begun(); err != nil {
		return nil, err
	}
	private := f.privateSocket(pullSocket)
	if err := takeSocket(job.socket, private); err != nil {
		return nil, err
	}
	if err := os.Lchown(private, os.Getuid(), os.Getgid()); err != nil { // all QEMUs have one user
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, confine.HeaderTimeout)
	defer cancel()
	for i, s := range files {
		size, err := nbd.Size(ctx, "unix", private, s.target)
		if err != nil {
			return nil, err
		}
		disks = append(disks, driver.OpenedDisk{Name: sources[i].Name, Socket: private, Export: s.target, Size: size})
	}
	return disks, nil
}

// pull calls use with the exports of beginPull, and makes sure that their job has lasted to the end.
func (o *opening) pull(ctx context.Context, disks []driver.OpenedDisk,
	use func(context.Context, []driver.OpenedDisk) error) error {
	o.unlock()
	useErr := use(ctx, disks)
	j, err := o.host.job(ctx, o.guest)
	switch {
	case err == nil && !j.backsUp():
		return driver.Errorf(driver.KindUnavailable, "%s: QEMU has ended the export", o.what())
	case useErr != nil:
		return useErr
	}
	return err
}
