package vmware

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/vmware/govmomi/object"
	"github.com/vmware/govmomi/vim25/types"

	"github.com/kilonova-cloud/kilonova/internal/testwait"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// begin starts a build, and returns the channel for its outcome.
func begin(ctx context.Context, d *Driver, spec *driver.InstanceSpec) <-chan error {
	done := make(chan error, 1)
	go func() {
		_, err := d.Create(ctx, spec)
		done <- err
	}()
	return done
}

func (l *lab) eventually(what string, reached func() bool) {
	l.t.Helper()
	require.Eventually(l.t, reached, time.Minute, 50*time.Millisecond, what)
}

func (l *lab) destroy(d *Driver, spec *driver.InstanceSpec) {
	require.NoError(l.t, d.Destroy(l.ctx, &driver.DestroyRequest{InstanceRef: next(spec), DestroyDisks: true}))
}

func (l *lab) cluster(d *Driver) *cluster {
	c, err := d.vcenter.Load().cluster(l.ctx)
	require.NoError(l.t, err)
	return c
}

func (l *lab) root(spec *driver.InstanceSpec) *types.VirtualDisk {
	vm, _ := l.vm(spec.InstanceID)
	root, err := rootDisk(l.ctx, vm)
	require.NoError(l.t, err)
	require.NotEmpty(l.t, l.Content(root))
	return root
}

func TestImageIsUploadedOnceForEachDatastore(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	l.settings["clusters"].(map[string]any)["c1"].(map[string]any)["datastore"] = "LocalDS_0"
	d, neighbour := l.start("c0"), l.start("c1")
	specs := []*driver.InstanceSpec{l.spec(), l.spec(), l.spec()}
	release := l.Throttle()
	ctx, cancel := context.WithCancel(l.ctx)
	first := begin(ctx, d, specs[0])
	l.eventually("an upload", func() bool { return l.Uploads() == 1 })
	builds := []<-chan error{begin(l.ctx, d, specs[1]), begin(l.ctx, neighbour, specs[2])}
	cancel() // as the deadline of the step does
	require.ErrorIs(t, testwait.Receive(t, first), context.Canceled)
	builds = append(builds, begin(l.ctx, d, specs[0]))
	release()
	for _, build := range builds {
		require.NoError(t, testwait.Receive(t, build))
	}
	require.NotEqual(t, diskUUID(l.root(specs[0])), diskUUID(l.root(specs[1])))
	require.NoError(t, d.Close())
	l.create(l.start("c0"), l.spec())
	require.Equal(t, 1, l.Uploads())

	other := l.spec()
	other.Image.DiskFormat = "raw"
	l.create(neighbour, other)
	require.Equal(t, 2, l.Uploads(), "the same bytes in another format")
	l.settings = l.Settings()
	l.create(l.start("c1"), l.spec())
	require.Equal(t, 3, l.Uploads(), "another datastore")
}

func TestInterruptedUploadIsNotUsed(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	d, spec := l.start("c0"), l.spec()
	release := l.Throttle()
	build := begin(l.ctx, d, spec)
	l.eventually("an upload", func() bool { return l.Uploads() == 1 })
	require.NoError(t, d.Close())
	require.Error(t, testwait.Receive(t, build))
	require.Len(t, l.VMs(), 1, "the incomplete image")
	release()

	l.root(l.create(l.start("c0"), spec))
	require.Equal(t, 2, l.Uploads())
	l.eventually("only the guest", func() bool { return len(l.VMs()) == 1 })
	require.Len(t, l.Templates(), 1)
}

func TestInterruptedCopyIsRemoved(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	d, spec := l.start("c0"), l.spec()
	_, err := d.template(l.ctx, l.cluster(d), source{spec.Image.Path, contentOf(spec.Image)})
	require.NoError(t, err)
	fail := func() {
		l.FailOnce("ReconfigVM_Task", "SystemError")
		_, err := d.Create(l.ctx, spec)
		require.True(t, driver.Retryable(err), err)
		require.Equal(t, 1, l.Files("*-root.vmdk"))
	}
	fail()
	l.FailOnce("DeleteVirtualDisk_Task", "FileLocked")
	l.destroy(d, spec)
	require.Zero(t, l.Files("*-root.vmdk"))
	fail()
	l.root(l.create(d, spec))
	require.Equal(t, 1, l.Uploads())
}

func TestGuestsOutliveTheirTemplate(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	d := l.start("c0")
	first, second := l.create(d, l.spec()), l.spec()
	l.FailOnce("CopyVirtualDisk_Task", "FileNotFound")
	_, err := d.Create(l.ctx, second)
	require.True(t, driver.Retryable(err), err)
	require.Empty(t, l.Templates(), "a template without its file")
	root := l.root(first)
	require.Nil(t, root.Backing.(*types.VirtualDiskFlatVer2BackingInfo).Parent)
	require.Contains(t, diskFile(root), "] "+first.InstanceID)
	l.root(l.create(d, second))
}

func TestUnusedImagesAreRemoved(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	d, unused := l.start("c0"), l.spec()
	used := l.create(d, l.spec())
	_, guest := l.vm(used.InstanceID)
	template := l.Templates()[0]
	l.Await(object.NewVirtualMachine(l.Admin.Client, template.Self).Clone(l.ctx, l.Folder, "clone",
		types.VirtualMachineCloneSpec{Location: types.VirtualMachineRelocateSpec{Pool: guest.ResourcePool},
			Config: &types.VirtualMachineConfigSpec{ExtraConfig: template.Config.ExtraConfig}}))
	unused.Image.SHA512 = "another"
	l.destroy(d, l.create(d, unused))
	require.NoError(t, d.Close())
	require.Len(t, l.Templates(), 2)

	l.settings["image_lifetime"] = "1ms"
	l.FailOnce("Destroy_Task", "SystemError")
	d = l.start("c0")
	l.eventually("one template", func() bool { return len(l.Templates()) == 1 })
	require.NoError(t, d.Close())
	require.Equal(t, template.Self, l.Templates()[0].Self)
	require.Len(t, l.VMs(), 2, "the guest, and the administrator's clone")
	require.Contains(t, l.log.String(), "cannot remove an unused image")
}

func TestUserWithoutRightsForTemplates(t *testing.T) {
	t.Parallel()
	for _, method := range []string{"MarkAsTemplate", "CopyVirtualDisk_Task"} {
		t.Run(method, func(t *testing.T) {
			t.Parallel()
			l := newLab(t)
			d := l.start("c0")
			l.FailOnce(method, "NoPermission")
			l.root(l.create(d, l.spec()))
			l.root(l.create(d, l.spec()))
			require.Equal(t, 3, l.Uploads())
			l.eventually("a warning", func() bool { return !l.fingerprint(d).Checks[0].Passed })
		})
	}
}

func TestMissingRightOutlastsAFailedBuild(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	d, spec := l.start("c0"), l.spec()
	l.FailOnce("CopyVirtualDisk_Task", "NoPermission")
	l.FailOnce("Destroy_Task", "SystemError")
	_, err := d.Create(l.ctx, spec)
	require.True(t, driver.Retryable(err), err)
	require.NotContains(t, diskFile(l.root(l.create(d, spec))), copySuffix)
}

func TestChangedTemplateIsNeitherDeletedNorCopied(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	d := l.start("c0")
	_, guest := l.vm(l.create(d, l.spec()).InstanceID)
	vm := object.NewVirtualMachine(l.Admin.Client, l.Templates()[0].Self)
	pool := object.NewResourcePool(l.Admin.Client, *guest.ResourcePool)
	require.NoError(t, vm.MarkAsVirtualMachine(l.ctx, *pool, nil))
	l.eventually("a warning", func() bool { return !l.fingerprint(d).Checks[0].Passed })
	require.Len(t, l.VMs(), 2)

	uploaded, err := imageDisk(l.ctx, vm)
	require.NoError(t, err)
	require.NoError(t, vm.RemoveDevice(l.ctx, false, uploaded))
	l.addDiskTo(vm)
	require.NoError(t, vm.MarkAsTemplate(l.ctx))
	_, err = d.Create(l.ctx, l.spec())
	require.ErrorContains(t, err, "added in vCenter")
	require.ErrorContains(t, deleteImage(l.ctx, vm), "added in vCenter")
}
