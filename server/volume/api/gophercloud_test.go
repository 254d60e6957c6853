package api

import (
	"net/http/httptest"
	"testing"

	"github.com/gophercloud/gophercloud/v2"
	"github.com/gophercloud/gophercloud/v2/openstack/blockstorage/v3/attachments"
	"github.com/gophercloud/gophercloud/v2/openstack/blockstorage/v3/availabilityzones"
	"github.com/gophercloud/gophercloud/v2/openstack/blockstorage/v3/backups"
	"github.com/gophercloud/gophercloud/v2/openstack/blockstorage/v3/limits"
	"github.com/gophercloud/gophercloud/v2/openstack/blockstorage/v3/qos"
	"github.com/gophercloud/gophercloud/v2/openstack/blockstorage/v3/quotasets"
	"github.com/gophercloud/gophercloud/v2/openstack/blockstorage/v3/schedulerstats"
	"github.com/gophercloud/gophercloud/v2/openstack/blockstorage/v3/services"
	"github.com/gophercloud/gophercloud/v2/openstack/blockstorage/v3/snapshots"
	"github.com/gophercloud/gophercloud/v2/openstack/blockstorage/v3/transfers"
	"github.com/gophercloud/gophercloud/v2/openstack/blockstorage/v3/volumes"
	"github.com/gophercloud/gophercloud/v2/openstack/blockstorage/v3/volumetypes"
	"github.com/gophercloud/gophercloud/v2/pagination"
	"github.com/stretchr/testify/require"
)

// newClient returns a cloud with the volume $v, and an administrator's client.
func newClient(t *testing.T) (*cloud, *gophercloud.ServiceClient) {
	c := newCloud(t)
	c.run("volume v")
	server := httptest.NewServer(c.handler)
	t.Cleanup(server.Close)
	return c, &gophercloud.ServiceClient{ProviderClient: &gophercloud.ProviderClient{TokenID: "admin"},
		Endpoint: server.URL + prefix + "/" + project + "/", Type: "block-storage", Microversion: "3.71"}
}

// extracted returns the result of a call, and lets the hosts do the work that it has caused.
func extracted[T any](c *cloud, extract func() (T, error)) T {
	c.t.Helper()
	v, err := extract()
	require.NoError(c.t, err)
	require.NoError(c.t, c.hosts.Finish())
	return v
}

func allOf[T any](t *testing.T, pager pagination.Pager, extract func(pagination.Page) ([]T, error)) []T {
	t.Helper()
	pages, err := pager.AllPages(t.Context())
	require.NoError(t, err)
	all, err := extract(pages)
	require.NoError(t, err)
	return all
}

func TestGophercloudVolumes(t *testing.T) {
	t.Parallel()
	c, client := newClient(t)
	ctx := t.Context()
	id := extracted(c, volumes.Create(ctx, client, volumes.CreateOpts{Size: 2, Name: "a", ImageID: imageID},
		volumes.SchedulerHintOpts{SameHost: []string{c.vars["v"]}}).Extract).ID
	extracted(c, volumes.Update(ctx, client, id, volumes.UpdateOpts{Metadata: map[string]string{"k": "v"}}).Extract)
	require.Len(t, allOf(t, volumes.List(client, volumes.ListOpts{Limit: 1}), volumes.ExtractVolumes), 2)
	require.Len(t, allOf(t, volumes.List(client, volumes.ListOpts{Metadata: map[string]string{"k": "v"}}),
		volumes.ExtractVolumes), 1)
	require.NoError(t, volumes.SetBootable(ctx, client, id, volumes.BootableOpts{}).Err)
	require.NoError(t, volumes.SetImageMetadata(ctx, client, id,
		volumes.ImageMetadataOpts{Metadata: map[string]string{"os_type": "linux"}}).Err)
	img := extracted(c, volumes.UploadImage(ctx, client, id, volumes.UploadImageOpts{ImageName: "i"}).Extract)
	require.Equal(t, "__DEFAULT__", img.VolumeType.Name)
	require.NoError(t, volumes.ExtendSize(ctx, client, id, volumes.ExtendSizeOpts{NewSize: 3}).Err)
	require.NoError(t, c.hosts.Finish())
	v := extracted(c, volumes.Get(ctx, client, id).Extract)
	require.Equal(t, []any{3, "false", "linux", "host-a@local#local"},
		[]any{v.Size, v.Bootable, v.VolumeImageMetadata["os_type"], v.Host})

	offer := extracted(c, transfers.Create(ctx, client, transfers.CreateOpts{VolumeID: id}).Extract)
	require.Len(t, allOf(t, transfers.List(client, nil), transfers.ExtractTransfers), 1)
	extracted(c, transfers.Accept(ctx, client, offer.ID, transfers.AcceptOpts{AuthKey: offer.AuthKey}).Extract)
	require.NoError(t, volumes.ResetStatus(ctx, client, id, volumes.ResetStatusOpts{Status: "error"}).Err)
	require.NoError(t, volumes.ReImage(ctx, client, id, volumes.ReImageOpts{ImageID: img.ImageID}).Err)
	require.NoError(t, volumes.ForceDelete(ctx, client, id).Err)
	require.NoError(t, c.hosts.Finish())
	require.True(t, gophercloud.ResponseCodeIs(volumes.Get(ctx, client, id).Err, 404))
}

func TestGophercloudAttachments(t *testing.T) {
	t.Parallel()
	c, client := newClient(t)
	ctx, id := t.Context(), c.vars["v"]
	a := extracted(c, attachments.Create(ctx, client,
		attachments.CreateOpts{VolumeUUID: id, InstanceUUID: instanceID}).Extract)
	extracted(c, attachments.Update(ctx, client, a.ID, attachments.UpdateOpts{Connector: object{"host": "h"}}).Extract)
	require.NoError(t, attachments.Complete(ctx, client, a.ID).Err)
	listed := allOf(t, attachments.List(client, attachments.ListOpts{VolumeID: id}), attachments.ExtractAttachments)
	require.False(t, listed[0].AttachedAt.IsZero())
	require.NoError(t, attachments.Delete(ctx, client, a.ID).Err)

	require.NoError(t, volumes.Reserve(ctx, client, id).Err)
	info := extracted(c, volumes.InitializeConnection(ctx, client, id,
		volumes.InitializeConnectionOpts{Host: "h"}).Extract)
	require.Equal(t, "nbd", info["driver_volume_type"])
	require.NoError(t, volumes.Attach(ctx, client, id, volumes.AttachOpts{MountPoint: "/mnt", HostName: "h"}).Err)
	require.Equal(t, "/mnt", extracted(c, volumes.Get(ctx, client, id).Extract).Attachments[0].Device)
	require.NoError(t, volumes.BeginDetaching(ctx, client, id).Err)
	require.NoError(t, volumes.TerminateConnection(ctx, client, id, volumes.TerminateConnectionOpts{Host: "h"}).Err)
	require.NoError(t, volumes.Detach(ctx, client, id, volumes.DetachOpts{}).Err)
	require.NoError(t, volumes.Delete(ctx, client, id, volumes.DeleteOpts{Cascade: true}).Err)
}

func TestGophercloudSnapshotsAndBackups(t *testing.T) {
	t.Parallel()
	c, client := newClient(t)
	ctx, id := t.Context(), c.vars["v"]
	s := extracted(c, snapshots.Create(ctx, client, snapshots.CreateOpts{VolumeID: id}).Extract)
	extracted(c, snapshots.Update(ctx, client, s.ID, snapshots.UpdateOpts{Name: new("s")}).Extract)
	extracted(c, snapshots.UpdateMetadata(ctx, client, s.ID,
		snapshots.UpdateMetadataOpts{Metadata: object{"k": "v"}}).ExtractMetadata)
	listed := allOf(t, snapshots.ListDetail(client, snapshots.ListOpts{Name: "s"}), snapshots.ExtractSnapshots)
	require.Equal(t, []string{"100%", "v"}, []string{listed[0].Progress, listed[0].Metadata["k"]})

	b := extracted(c, backups.Create(ctx, client, backups.CreateOpts{VolumeID: id, SnapshotID: s.ID}).Extract)
	require.Equal(t, s.ID, extracted(c, backups.Get(ctx, client, b.ID).Extract).SnapshotID)
	restored := extracted(c, backups.RestoreFromBackup(ctx, client, b.ID, backups.RestoreOpts{Name: "r"}).Extract)
	require.Equal(t, "available", extracted(c, volumes.Get(ctx, client, restored.VolumeID).Extract).Status)
	require.NoError(t, backups.ResetStatus(ctx, client, b.ID, backups.ResetStatusOpts{Status: "error"}).Err)
	require.Equal(t, "error", allOf(t, backups.ListDetail(client, nil), backups.ExtractBackups)[0].Status)
	require.NoError(t, backups.ForceDelete(ctx, client, b.ID).Err)

	require.NoError(t, snapshots.ResetStatus(ctx, client, s.ID, snapshots.ResetStatusOpts{Status: "creating"}).Err)
	require.NoError(t, snapshots.UpdateStatus(ctx, client, s.ID, snapshots.UpdateStatusOpts{Status: "available"}).Err)
	require.NoError(t, snapshots.Delete(ctx, client, s.ID).Err)
}

func TestGophercloudTypes(t *testing.T) {
	t.Parallel()
	c, client := newClient(t)
	ctx := t.Context()
	private := volumetypes.CreateOpts{Name: "t", IsPublic: new(false)}
	id := extracted(c, volumetypes.Create(ctx, client, private).Extract).ID
	require.NoError(t, volumetypes.AddAccess(ctx, client, id, volumetypes.AddAccessOpts{Project: project}).Err)
	require.Len(t, allOf(t, volumetypes.ListAccesses(client, id), volumetypes.ExtractAccesses), 1)
	require.Len(t, allOf(t, volumetypes.List(client, volumetypes.ListOpts{Limit: 1}), volumetypes.ExtractVolumeTypes),
		2)
	specs := volumetypes.ExtraSpecsOpts{"kilonova:copies": "2"}
	extracted(c, volumetypes.CreateExtraSpecs(ctx, client, id, specs).Extract)
	require.EqualValues(t, specs, extracted(c, volumetypes.ListExtraSpecs(ctx, client, id).Extract))
	e := extracted(c, volumetypes.CreateEncryption(ctx, client, id, volumetypes.CreateEncryptionOpts{Provider: "luks",
		ControlLocation: "front-end", KeySize: 256}).Extract)
	require.Equal(t, 256, extracted(c, volumetypes.GetEncryption(ctx, client, id).Extract).KeySize)
	require.NoError(t, volumetypes.DeleteEncryption(ctx, client, id, e.EncryptionID).Err)

	q := extracted(c, qos.Create(ctx, client, qos.CreateOpts{Name: "q", Consumer: qos.ConsumerFront,
		Specs: map[string]string{"read_iops_sec": "9"}}).Extract)
	require.NoError(t, qos.Associate(ctx, client, q.ID, qos.AssociateOpts{VolumeTypeID: id}).Err)
	require.Equal(t, id, allOf(t, qos.ListAssociations(client, q.ID), qos.ExtractAssociations)[0].ID)
	require.Equal(t, []qos.QoS{*q}, allOf(t, qos.List(client, nil), qos.ExtractQoS))
	require.NoError(t, qos.Delete(ctx, client, q.ID, qos.DeleteOpts{Force: true}).Err)
	require.NoError(t, volumes.ChangeType(ctx, client, c.vars["v"], volumes.ChangeTypeOpts{NewType: id}).Err)
}

func TestGophercloudQuotasAndStores(t *testing.T) {
	t.Parallel()
	c, client := newClient(t)
	ctx := t.Context()
	extracted(c, quotasets.Update(ctx, client, project, quotasets.UpdateOpts{Volumes: new(3)}).Extract)
	require.Equal(t, quotasets.QuotaUsage{InUse: 1, Limit: 3},
		extracted(c, quotasets.GetUsage(ctx, client, project).Extract).Volumes)
	require.NoError(t, quotasets.Delete(ctx, client, project).Err)
	require.Equal(t, 10, extracted(c, limits.Get(ctx, client).Extract).Absolute.MaxTotalVolumes)
	require.Len(t, allOf(t, services.List(client, nil), services.ExtractServices), 3)
	require.Len(t, allOf(t, availabilityzones.List(client), availabilityzones.ExtractAvailabilityZones), 2)
	pools := allOf(t, schedulerstats.List(client, schedulerstats.ListOpts{Detail: true}),
		schedulerstats.ExtractStoragePools)
	require.EqualValues(t, 1000, pools[0].Capabilities.TotalCapacityGB)
}
