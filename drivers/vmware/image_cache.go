package vmware

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"time"
	"uuid"

	"github.com/vmware/govmomi/object"
	"github.com/vmware/govmomi/vim25/mo"
	"github.com/vmware/govmomi/vim25/types"

	"github.com/kilonova-cloud/kilonova/plugins/driver"
	"github.com/kilonova-cloud/kilonova/plugins/fencing"
)

// An image is uploaded once for each datastore, as the disk of a VM in the folder. That VM becomes a
// template when it is whole, so that it cannot be started. Guests get full copies (root_copy.go).

const (
	// imageKey is the advanced setting of such a VM that has its imageRecord, as JSON.
	imageKey = "kilonova.image"
	// imagePrefix begins the names of the VM and its files.
	imagePrefix = "kilonova-image-"
	// uploadTimeout ends an upload that hangs.
	uploadTimeout = 6 * time.Hour
)

type imageRecord struct {
	Content   string `json:"content"` // see contentOf
	Datastore string `json:"datastore"`
	UUID      string `json:"uuid"` // as in record
	// Whole tells a template that an administrator has converted to a VM from an interrupted upload.
	Whole bool `json:"whole,omitempty"`
}

func (r imageRecord) option() []types.BaseOptionValue {
	text, _ := json.Marshal(r) // cannot fail for these types
	return []types.BaseOptionValue{&types.OptionValue{Key: imageKey, Value: string(text)}}
}

// contentOf identifies the disk that an image gives, or is "" without a hash. The same bytes are another
// disk in another format.
func contentOf(image *driver.Image) string {
	if image.SHA512 == "" {
		return ""
	}
	return image.SHA512 + "." + image.DiskFormat
}

// imageOf returns false for a VM that is no image of the driver.
func imageOf(vm mo.VirtualMachine) (r imageRecord, ok bool) {
	if vm.Config == nil {
		return r, false
	}
	text, _ := object.OptionValueList(vm.Config.ExtraConfig).GetString(imageKey)
	err := json.Unmarshal([]byte(text), &r)
	return r, err == nil && r.UUID != "" && r.UUID == vm.Config.InstanceUuid
}

// imageLocks serializes the upload and the removal of an image among all clusters of the process. Another
// agent may upload it at the same time, and then both templates are valid.
var imageLocks fencing.Locks

func (c *cluster) lockImage(ctx context.Context, r imageRecord) (unlock func(), err error) {
	return imageLocks.Lock(ctx, c.vcenter.url.Host+" "+r.Datastore+" "+r.Content)
}

// template returns the image's template on the cluster's datastore. If it is missing, it uploads the image.
// The upload goes on when ctx ends, for the repetition of the call and for other builds.
func (d *Driver) template(ctx context.Context, c *cluster, image source) (*object.VirtualMachine, error) {
	want := imageRecord{Content: image.content, Datastore: c.datastore.Value, UUID: uuid.NewV4().String()}
	unlock, err := c.lockImage(ctx, want)
	if err != nil {
		return nil, err
	}
	template, err := c.findTemplate(ctx, want)
	if template != nil || err != nil {
		unlock()
		return template, err
	}
	done := make(chan error, 1)
	d.configuring.Lock() // Close waits for the group
	d.uploads.Go(func() {
		defer unlock()
		uploading, cancel := context.WithTimeout(d.lifetime, uploadTimeout)
		defer cancel()
		template, err = d.uploadImage(uploading, c, want, image.path)
		if err != nil {
			d.logger.Warn("cannot upload an image", "file", image.path, "error", c.vcenter.translate(uploading, err))
		}
		done <- err
	})
	d.configuring.Unlock()
	select {
	case err := <-done:
		return template, err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// findTemplate returns nil if the datastore has none with that content.
func (c *cluster) findTemplate(ctx context.Context, want imageRecord) (*object.VirtualMachine, error) {
	vms, err := c.folderVMs(ctx)
	for _, vm := range vms {
		r, ok := imageOf(vm)
		if ok && vm.Config.Template && r.Content == want.Content && r.Datastore == want.Datastore {
			return object.NewVirtualMachine(c.client, vm.Self), nil
		}
	}
	return nil, err
}

func (d *Driver) uploadImage(ctx context.Context, c *cluster, r imageRecord,
	file string) (*object.VirtualMachine, error) {
	dir, err := os.MkdirTemp(d.scratch, "")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	disks, err := prepareDisks(ctx, dir, file, "")
	if err != nil {
		return nil, err
	}
	plan, err := c.planVM(ctx, &driver.InstanceSpec{VCPUs: 1, MemoryMiB: 128}, disks)
	if err != nil {
		return nil, err
	}
	plan.config.Name = fmt.Sprintf("%s%.16s-%.8s", imagePrefix, r.Content, r.UUID)
	plan.config.InstanceUuid = r.UUID
	plan.config.ExtraConfig = r.option()
	imported, err := c.importVM(ctx, plan)
	if err != nil {
		return nil, err
	}
	vm := object.NewVirtualMachine(c.client, imported)
	return vm, makeTemplate(ctx, vm, r)
}

// makeTemplate completes an upload. It deletes the VM after an error, because sweepImages keeps a whole one.
func makeTemplate(ctx context.Context, vm *object.VirtualMachine, r imageRecord) error {
	ctx, cancel := detached(ctx)
	defer cancel()
	r.Whole = true
	err := retryOn(ctx, &types.TaskInProgress{}, func() error {
		return await(ctx, "change the VM of an image", func(ctx context.Context) (*object.Task, error) {
			return vm.Reconfigure(ctx, types.VirtualMachineConfigSpec{ExtraConfig: r.option()})
		})
	})
	if err == nil {
		err = vm.MarkAsTemplate(ctx)
	}
	if err == nil {
		return nil
	}
	left := deleteImage(ctx, vm)
	if left != nil {
		return fmt.Errorf("%w; %v", err, left)
	}
	return err
}

// expiredImages returns the cluster's images that are no templates, or had no guest for image_lifetime.
func (d *Driver) expiredImages(c *cluster, vms []mo.VirtualMachine) (expired []mo.VirtualMachine) {
	used := map[string]bool{}
	for _, vm := range vms {
		if g := c.guestOf(vm); g != nil {
			used[g.Image] = true
		}
	}
	before := d.unusedSince
	d.unusedSince = map[string]time.Time{}
	for _, vm := range vms {
		r, ok := imageOf(vm)
		if !ok || !c.has(vm) || (vm.Config.Template && used[r.Content]) {
			continue
		}
		if !vm.Config.Template {
			expired = append(expired, vm)
			continue
		}
		since, ok := before[r.UUID]
		if !ok {
			since = time.Now()
		}
		d.unusedSince[r.UUID] = since
		if time.Since(since) > time.Duration(c.vcenter.ImageLifetime) {
			expired = append(expired, vm)
		}
	}
	return expired
}

// sweepImages removes the expired images among the folder's VMs, and returns the outcome for the fingerprint.
func (d *Driver) sweepImages(ctx context.Context, c *cluster, vms []mo.VirtualMachine) driver.HostCheck {
	var err error
	for _, vm := range d.expiredImages(c, vms) {
		err = errors.Join(err, d.removeImage(ctx, c, vm))
	}
	check := driver.HostCheck{Name: "templates"}
	switch {
	case err != nil:
		check.Text = c.vcenter.translate(ctx, err).Error()
		if check.Text != d.lastSweep {
			d.logger.Warn("cannot remove an unused image", "error", check.Text)
		}
	case c.vcenter.uncached.Load():
		check.Text = "each build uploads its image, because the driver's user may not make templates or copy disks"
	default:
		check.Passed, check.Text = true, "images are uploaded once for each datastore"
	}
	d.lastSweep = check.Text
	return check
}

func (d *Driver) removeImage(ctx context.Context, c *cluster, vm mo.VirtualMachine) error {
	r, _ := imageOf(vm)
	brief, cancel := context.WithTimeout(ctx, 10*time.Millisecond)
	defer cancel()
	unlock, err := c.lockImage(brief, r)
	if err != nil {
		return nil // it is being uploaded
	}
	defer unlock()
	vms, err := c.folderVMs(ctx) // an upload may have ended, or a build begun
	if err != nil {
		return err
	}
	expired := d.expiredImages(c, vms)
	i := slices.IndexFunc(expired, func(now mo.VirtualMachine) bool { return now.Self == vm.Self })
	if i < 0 {
		return nil
	}
	r, _ = imageOf(expired[i])
	if r.Whole && !expired[i].Config.Template {
		return conflict("%s is no template, and may be in use (want it deleted or moved out of the folder)", vm.Name)
	}
	return deleteImage(ctx, object.NewVirtualMachine(c.client, vm.Self))
}

// imageDisk returns the uploaded disk, or nil if the VM has none. It refuses a VM with an administrator's
// disk, which must be neither copied for a guest nor deleted.
func imageDisk(ctx context.Context, vm *object.VirtualMachine) (uploaded *types.VirtualDisk, err error) {
	devices, err := vm.Device(ctx)
	if err != nil {
		return nil, err
	}
	for _, disk := range devices.SelectByType((*types.VirtualDisk)(nil)) {
		file := diskFile(disk)
		if uploaded != nil || !uploadedFile.MatchString(file) {
			return nil, conflict("the template of an image has the disk %s, which was added in vCenter (want the "+
				"template moved out of the folder)", file)
		}
		uploaded = disk.(*types.VirtualDisk)
	}
	return uploaded, nil
}

// uploadedFile matches the file of an image's disk. vSphere gives later disks of the VM a suffix.
var uploadedFile = regexp.MustCompile(`/` + imagePrefix + `[^/]+-[0-9a-f]{8}\.vmdk$`)

func deleteImage(ctx context.Context, vm *object.VirtualMachine) error {
	if _, err := imageDisk(ctx, vm); err != nil {
		return err
	}
	return await(ctx, "delete the VM of an image", vm.Destroy)
}
