package ec2

import (
	"bytes"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha512"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/duty/dutytest"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/ec2s"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/aws/ec2/bundle"
	"github.com/kilonova-cloud/kilonova/server/aws/ec2/bundle/bundletest"
	"github.com/kilonova-cloud/kilonova/server/aws/s3"
	"github.com/kilonova-cloud/kilonova/server/image"
)

// importing is a cloud whose member has the bucket disks, and whose image importer runs.
type importing struct{ machines }

func newImporting(t *testing.T) importing {
	c := importing{newMachines(t)}
	c.Core.Info.ServerID = "server-1"
	var engine sync.WaitGroup
	engine.Go(func() { image.NewImports(image.Options{Objects: c.o.OpenImport}).Run(t.Context(), c.Core) })
	t.Cleanup(engine.Wait)
	require.NoError(t, c.o.Objects.CreateBucket(t.Context(), c.member.Caller, "disks", s3.NewBucket{}))
	return c
}

func (c importing) put(key string, data []byte) {
	_, err := c.o.Objects.Put(c.t.Context(), c.member.Caller, s3.Target{Path: s3.Path{Bucket: "disks", Key: key}},
		&s3.Body{Reader: bytes.NewReader(data), Size: int64(len(data))})
	require.NoError(c.t, err)
}

// finish takes all imports to their end, as two servers at once.
func (c importing) finish() {
	require.Eventually(c.t, func() bool {
		var servers sync.WaitGroup
		for range 2 {
			servers.Go(func() { _ = c.o.advanceImports(c.t.Context()) })
		}
		servers.Wait()
		c.work()
		return !slices.ContainsFunc(slices.Collect(ec2s.Imports(c.Core.Stale())),
			func(i *ec2s.Import) bool { return i.EndedAt.IsZero() })
	}, time.Minute, time.Millisecond)
}

func (c importing) ownImages() []*images.Image {
	return slices.Collect(images.ImagesOfProject(c.Core.Stale(), c.member.Project))
}

func (c importing) begin(key string, more ...string) string {
	return c.ok(c.member, "ImportImage", append(more, "DiskContainer.1.Url", "s3://disks/"+key)...).
		first("importTaskId")
}

func (c importing) task(id string) reply {
	return c.ok(c.member, "DescribeImportImageTasks", "ImportTaskId.1", id)
}

// isoDisk is a file whose format is not raw.
var isoDisk = append(make([]byte, 0x8001), "CD001"...)

func TestImportImage(t *testing.T) {
	c := newImporting(t)
	c.put("a disk", isoDisk)
	c.put("backed", append([]byte("QFI\xfb\x00\x00\x00\x03\x00\x00\x00\x00\x00\x00\x01\x00"), make([]byte, 4096)...))
	c.refused("InvalidParameterValue", c.member, "ImportImage", "DiskContainer.1.Url", "s3://disks/none")
	c.refused("InvalidParameterValue", c.member, "ImportImage", "DiskContainer.1.Url", "https://example.org/disk")
	c.refused("UnauthorizedOperation", c.User("member", ""), "ImportImage", "DiskContainer.1.Url", "s3://disks/a disk")
	c.refused("UnsupportedOperation", c.member, "ImportImage", "DiskContainer.1.Format", "OVA")
	good, unsafe := c.begin("a disk", "ClientToken", "t"), c.begin("backed")
	wrong, cancelled := c.begin("a disk", "DiskContainer.1.Format", "VMDK"), c.begin("a disk")
	require.Equal(t, good, c.begin("a disk", "ClientToken", "t"))
	c.ok(c.member, "CancelImportTask", "ImportTaskId", cancelled)
	c.refused("InvalidConversionTaskId.NotFound", c.admin, "CancelImportTask", "ImportTaskId", good)
	require.Equal(t, "active", c.task(good).first("status"))
	c.finish()

	for _, id := range []string{unsafe, wrong, cancelled} {
		require.Equal(t, "deleted", c.task(id).first("status"))
		require.NotEmpty(t, c.task(id).first("statusMessage"))
	}
	require.Len(t, c.ownImages(), 1)
	require.Equal(t, []string{"completed", "ISO"}, []string{c.task(good).first("status"), c.task(good).first("format")})
	require.Equal(t, "available", c.ok(c.member, "DescribeImages", "ImageId.1", c.task(good).first("imageId")).
		first("imageState"))
	c.Pass(keepImports)
	c.finish()
	require.Empty(t, slices.Collect(ec2s.Imports(c.Core.Stale())))
}

func TestImportEndsWithItsKey(t *testing.T) {
	c := newImporting(t)
	c.put("disk", isoDisk)
	other := c.User("member", c.member.Project)
	id := c.ok(other, "ImportImage", "DiskContainer.1.Url", "s3://disks/disk").first("importTaskId")
	c.Want(http.StatusNoContent, http.MethodDelete, "/users/"+string(other.ID), c.AdminToken(), "")
	c.finish()
	require.Contains(t, c.task(id).first("statusMessage"), "access key was deleted")
	require.False(t, c.ownImages()[0].HasData())
}

func TestImportSnapshot(t *testing.T) {
	c := newImporting(t)
	c.put("disk", make([]byte, 1<<20))
	c.ok(c.member, "ImportSnapshot", "DiskContainer.UserBucket.S3Bucket", "disks",
		"DiskContainer.UserBucket.S3Key", "disk")
	c.finish()
	task := c.ok(c.member, "DescribeImportSnapshotTasks", "Filters.1.Name", "task-state",
		"Filters.1.Value.1", "completed")
	require.Equal(t, []string{task.first("snapshotId")}, c.ok(c.member, "DescribeSnapshots").all("snapshotId"))
	require.Empty(t, c.ownImages())
	require.Empty(t, c.ok(c.member, "DescribeVolumes").all("volumeId"))
	c.ok(c.member, "DeleteSnapshot", "SnapshotId", task.first("snapshotId"))
	c.work()
	require.Empty(t, slices.Collect(volumes.ProjectVolumes(c.Core.Stale(), c.member.Project)))
}

func TestRegisterBundle(t *testing.T) {
	c := newImporting(t)
	text, err := bundle.Certificate(t.Context(), c.Core)
	require.NoError(t, err)
	block, _ := pem.Decode([]byte(text))
	certificate, err := x509.ParseCertificate(block.Bytes)
	require.NoError(t, err)
	foreign, err := rsa.GenerateKey(rand.Reader, 2048)
	require.NoError(t, err)
	disk, ids := make([]byte, 120_000), map[string]string{}
	rand.Read(disk)
	for name, key := range map[string]*rsa.PublicKey{"good": certificate.PublicKey.(*rsa.PublicKey),
		"foreign": &foreign.PublicKey} {
		for file, data := range bundletest.Make(t, key, disk) {
			c.put(name+"/"+file, data)
		}
		ids[name] = c.ok(c.member, "RegisterImage", "Name", name, "ImageLocation", "disks/"+name+"/disk.manifest.xml").
			first("imageId")
	}
	c.refused("InvalidParameterValue", c.member, "RegisterImage", "ImageLocation", "disks/good/disk.part.0")
	c.finish()
	failed := c.ok(c.member, "DescribeImages", "ImageId.1", ids["foreign"])
	require.Equal(t, "failed", failed.first("imageState"))
	require.Contains(t, failed.first("message"), "cannot be decrypted")
	c.ok(c.member, "DeregisterImage", "ImageId", ids["foreign"])
	require.Equal(t, fmt.Sprintf("%x", sha512.Sum512(disk)), c.ownImages()[0].SHA512)
	c.ok(c.member, "RunInstances", "ImageId", ids["good"], "InstanceType", "m1.small", "MinCount", "1", "MaxCount", "1")
}

func TestImportThatCannotAdvanceShowsInItsDuty(t *testing.T) {
	c := newImporting(t)
	c.put("disk", isoDisk)
	c.begin("disk")
	c.Core.FailReads(structs.Errorf(structs.KindUnavailable, "no leader"))
	dutytest.Fails(t, "no leader", c.o.RunImports)
}
