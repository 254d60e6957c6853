package vmware

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/vmware/govmomi/nfc"
	"github.com/vmware/govmomi/object"
	"github.com/vmware/govmomi/vim25/mo"
	"github.com/vmware/govmomi/vim25/soap"
	"github.com/vmware/govmomi/vim25/types"
	"github.com/vmware/govmomi/vmdk"

	"github.com/kilonova-cloud/kilonova/plugins/atomicfile"
	"github.com/kilonova-cloud/kilonova/plugins/confine"
	"github.com/kilonova-cloud/kilonova/plugins/diskspace"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// disk is a VMDK file of the type streamOptimized, the only one that a lease takes.
type disk struct {
	path     string
	capacity int64 // bytes
	unit     int   // 0 for the root disk, 1 for the config drive
}

// minDiskSize is the least that vSphere takes, in bytes.
const minDiskSize = 1 << 20

// prepareDisks returns the root disk and the config drive, each unless it is "". It converts them into dir.
func prepareDisks(ctx context.Context, dir, root, configDrive string) (disks []*disk, err error) {
	if root != "" {
		first, err := openDisk(root)
		if errors.Is(err, vmdk.ErrInvalidFormat) {
			if err = requireOneFile(ctx, root); err == nil {
				first, err = convert(ctx, root, diskFormat, filepath.Join(dir, "root"))
			}
		}
		if err != nil {
			return nil, err
		}
		disks = append(disks, first)
	}
	if configDrive == "" {
		return disks, nil
	}
	padded := filepath.Join(dir, "padded")
	if err := pad(configDrive, padded); err != nil {
		return nil, err
	}
	second, err := convert(ctx, padded, "raw", filepath.Join(dir, "config-drive"))
	if err != nil {
		return nil, err
	}
	second.unit = 1
	return append(disks, second), nil
}

// pad copies a small file, and fills the copy with zeros to a multiple of minDiskSize.
func pad(from, to string) error {
	content, err := os.ReadFile(from)
	if err != nil {
		return err
	}
	if err := os.WriteFile(to, content, 0o600); err != nil {
		return err
	}
	return os.Truncate(to, int64(len(content)+minDiskSize-1)/minDiskSize*minDiskSize)
}

func openDisk(path string) (*disk, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	info, err := vmdk.Seek(f)
	if info == nil && errors.Is(err, io.EOF) { // shorter than a header
		return nil, vmdk.ErrInvalidFormat
	}
	if info == nil { // an error with info is about the descriptor, which vSphere judges
		return nil, err
	}
	return &disk{path: path, capacity: info.Capacity}, nil
}

// requireOneFile refuses a user's VMDK that names other files, whose content its conversion would give to
// the guest.
func requireOneFile(ctx context.Context, path string) error {
	out, err := qemuImg(ctx, path, "", "info", "--output=json", "-f", diskFormat)
	if failed, ok := errors.AsType[*exec.ExitError](err); ok && failed.Exited() {
		return driver.Errorf(driver.KindInvalid, "invalid image (want monolithicSparse or streamOptimized): %v", err)
	}
	if err != nil {
		return err
	}
	var info confine.Info
	if err := json.Unmarshal(out, &info); err != nil {
		return fmt.Errorf("invalid output of qemu-img: %w", err)
	}
	if err := info.CheckSelfContained(); err != nil {
		return driver.Errorf(driver.KindInvalid, "the image %v", err)
	}
	return nil
}

// convert writes a disk that a lease takes. It fails at the reserve of the driver's machine.
func convert(ctx context.Context, from, format, to string) (*disk, error) {
	err := diskspace.Guard(ctx, filepath.Dir(to), func(ctx context.Context) error {
		_, err := qemuImg(ctx, from, to, "convert", "-f", format, "-O", diskFormat, "-o", "subformat=streamOptimized")
		return err
	})
	if diskspace.IsFull(err) {
		return nil, driver.Errorf(driver.KindExhausted, "no room to convert a disk: %v", err)
	}
	if err != nil {
		return nil, err
	}
	return openDisk(to)
}

// qemuImg runs a confined qemu-img on the file from, and on the new file to unless that is "".
func qemuImg(ctx context.Context, from, to string, args ...string) ([]byte, error) {
	cmd := confine.Command("qemu-img", args...)
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	err := cmd.RunOn(ctx, from, to)
	if errors.Is(err, exec.ErrNotFound) {
		return nil, driver.Errorf(driver.KindNotSupported, "the driver's machine lacks qemu-img (package qemu-utils)")
	}
	if err != nil {
		return nil, fmt.Errorf("cannot convert a disk: %w: %s", err, bytes.TrimSpace(stderr.Bytes()))
	}
	return stdout.Bytes(), nil
}

// importVM makes a VM on an ESXi host, and uploads its disks. After an error vCenter deletes the VM.
func (c *cluster) importVM(ctx context.Context, plan *vmPlan) (vm reference, err error) {
	begin := func(ctx context.Context) (*nfc.Lease, error) {
		return object.NewResourcePool(c.client, c.pool).ImportVApp(ctx,
			&types.VirtualMachineImportSpec{ConfigSpec: plan.config}, object.NewFolder(c.client, c.folder),
			object.NewHostSystem(c.client, plan.machine))
	}
	err = withLease(ctx, begin, func(info *nfc.LeaseInfo) error {
		vm = info.Entity
		for _, d := range plan.disks {
			to, err := diskURL(info, d.unit)
			if err != nil && len(plan.disks) == 1 { // the keys of an import may count its disks instead
				to, err = diskURL(info, 0)
			}
			if err != nil {
				return err
			}
			if err := c.client.UploadFile(ctx, d.path, to, &soap.Upload{Method: http.MethodPost,
				Type: "application/x-vnd.vmware-streamVmdk"}); err != nil {
				return fmt.Errorf("cannot upload a disk: %w", err)
			}
		}
		return nil
	})
	return vm, err
}

// leaseRenewal is well below the five minutes after which vCenter ends a lease without progress.
const leaseRenewal = 30 * time.Second

// withLease runs transfer while it holds the lease that begin returns.
func withLease(ctx context.Context, begin func(context.Context) (*nfc.Lease, error),
	transfer func(*nfc.LeaseInfo) error) error {
	// A lease whose answer is not awaited could not be aborted, and would block the VM for minutes.
	held, cancel := detached(ctx)
	defer cancel()
	lease, err := begin(held)
	if err != nil {
		return err
	}
	info, err := lease.Wait(held, nil)
	if err == nil {
		done := make(chan struct{})
		var renewing sync.WaitGroup
		renewing.Go(func() {
			for {
				select {
				case <-time.After(leaseRenewal):
					_ = lease.Progress(ctx, 0) // the transfer fails if the lease ends
				case <-done:
					return
				}
			}
		})
		err = transfer(info)
		close(done)
		renewing.Wait()
	}
	if err != nil {
		_ = lease.Abort(held, nil) // or else it expires
		return err
	}
	return lease.Complete(held)
}

// diskURL returns the URL of the disk with a unit number. Its key is like /vm-7/VirtualLsiLogicController0:1.
func diskURL(info *nfc.LeaseInfo, unit int) (*url.URL, error) {
	var found []*url.URL
	for i, d := range info.DeviceUrl {
		if d.Disk != nil && *d.Disk && strings.HasSuffix(cmp.Or(d.Key, d.ImportKey), fmt.Sprint(":", unit)) {
			found = append(found, info.Items[i].URL)
		}
	}
	if len(found) != 1 { // somebody has added a controller, whose disk must not pass for the root disk
		return nil, fmt.Errorf("the VM has %d disks with the unit number %d (want one)", len(found), unit)
	}
	return found[0], nil
}

// snapshotName is that of the snapshots which exist while a disk is exported.
const snapshotName = "kilonova-export"

// Snapshot implements driver.Driver.
func (d *Driver) Snapshot(ctx context.Context, req *driver.SnapshotRequest) error {
	if req.Format != diskFormat {
		return driver.Errorf(driver.KindInvalid, "invalid snapshot format %q (want %s)", req.Format, diskFormat)
	}
	return d.change(ctx, req.InstanceRef, func(g *guest) error { return g.export(ctx, req.Path, req.Quiesce) })
}

// export writes the root disk to path, which appears when it is whole.
func (g *guest) export(ctx context.Context, path string, quiesce bool) (err error) {
	cleanup, cancel := detached(ctx)
	defer cancel()
	defer func() { err = cmp.Or(err, g.removeSnapshots(cleanup)) }()
	var result *types.TaskInfo
	err = g.whenIdle(ctx, func() (err error) {
		result, err = awaitResult(ctx, "take a snapshot", func(ctx context.Context) (*object.Task, error) {
			return g.vm.CreateSnapshot(ctx, snapshotName, "", false, quiesce)
		})
		return err
	})
	if err != nil {
		return err
	}
	snapshot, _ := result.Result.(reference)
	partial := path + ".partial"
	defer os.Remove(partial)
	begin := func(ctx context.Context) (*nfc.Lease, error) { return g.vm.ExportSnapshot(ctx, &snapshot) }
	err = withLease(ctx, begin, func(info *nfc.LeaseInfo) error {
		from, err := diskURL(info, 0)
		if err != nil {
			return err
		}
		err = g.cluster.client.DownloadFile(ctx, partial, from, nil)
		if err != nil && strings.HasPrefix(err.Error(), "download(") { // the lease's URL is a credential
			return errors.New(strings.ReplaceAll(err.Error(), from.String(), from.Host))
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("cannot download the root disk: %w", err)
	}
	return atomicfile.Replace(partial, path)
}

// snapshots returns all of the VM's, parents first.
func (g *guest) snapshots(ctx context.Context) ([]types.VirtualMachineSnapshotTree, error) {
	var vm mo.VirtualMachine
	if err := g.cluster.get(ctx, g.vm.Reference(), &vm, "snapshot"); err != nil || vm.Snapshot == nil {
		return nil, err
	}
	all := vm.Snapshot.RootSnapshotList
	for i := 0; i < len(all); i++ {
		all = append(all, all[i].ChildSnapshotList...)
	}
	return all, nil
}

// removeSnapshots removes those of exports, also of earlier ones that were interrupted, and no others.
func (g *guest) removeSnapshots(ctx context.Context) error {
	snapshots, err := g.snapshots(ctx)
	if err != nil {
		return err
	}
	for _, s := range snapshots {
		if s.Name != snapshotName {
			continue
		}
		if err := g.await(ctx, "remove a snapshot", func(ctx context.Context) (*object.Task, error) {
			return g.vm.RemoveSnapshot(ctx, s.Snapshot.Value, false, new(true))
		}); err != nil {
			return err
		}
	}
	return nil
}
