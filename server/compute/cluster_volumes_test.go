package compute_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes/volumestest"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/compute/api/apitest"
	"github.com/kilonova-cloud/kilonova/server/image"
	"github.com/kilonova-cloud/kilonova/server/volume"
	volumeapi "github.com/kilonova-cloud/kilonova/server/volume/api"
)

// volumeCloud has the Compute and Block Storage APIs of a cluster with two hosts. <image> and <other>
// are public images, and Alice has the empty volume <data>.
type volumeCloud struct {
	*networkCloud
	hosts volumestest.Hosts
}

func newVolumeCloud(t *testing.T) *volumeCloud {
	_, core := newService(t)
	core.AddHost("host-2")
	storage := volume.New(core, volume.Options{Images: compute.ClusterImages(image.New(core, image.Options{}))})
	c := &volumeCloud{hosts: volumestest.Hosts{Proposer: core, State: core.Stale}, networkCloud: &networkCloud{t: t,
		version: "2.93", ids: map[string]string{"image": "aaaaaaaa-31e7-49b7-b260-868f441e862b",
			"other": "bbbbbbbb-31e7-49b7-b260-868f441e862b"},
		Cloud: apitest.New(t, core, apitest.Options{Others: compute.ClusterVolumes(core, storage, compute.Services{}),
			Extra: volumeapi.Services(storage)})}}
	for h := range instances.Hosts(core.Stale()) {
		require.NoError(t, c.hosts.AddStore(h.ID))
	}
	for _, name := range []string{"image", "other"} {
		apitest.Propose(t, core, images.ImageUpsert, &images.ImageUpsertRequest{Create: true, Image: images.Image{
			ID: structs.ImageID(c.ids[name]), Status: images.ImageActive, Visibility: "public", Size: 1, SHA512: name,
			Properties: map[string]string{"os_distro": name}}})
	}
	c.make("data", `alice POST /v3/volumes 202 {"volume": {"size": 1}}`)
	c.rest()
	return c
}

func (c *volumeCloud) rest() {
	for range 2 {
		c.Core.Drive(nil)
		require.NoError(c.t, c.hosts.Finish())
	}
}

// do is call followed by the work of the hosts.
func (c *volumeCloud) do(line string) string {
	c.t.Helper()
	defer c.rest()
	return c.call(line)
}

// boot asks for the instance <name> with more attributes, and returns the response.
func (c *volumeCloud) boot(name string, status int, attributes string) string {
	c.t.Helper()
	text := c.do(fmt.Sprintf(`alice POST /servers %d {"server": {"name": %q, "flavorRef": "1", "networks": "none", %s}}`,
		status, name, attributes))
	var body struct{ Server struct{ ID string } }
	require.NoError(c.t, json.Unmarshal([]byte(text), &body))
	c.ids[name] = body.Server.ID
	return text
}

const rootFromImage = `{"source_type": "image", "uuid": "<image>", "destination_type": "volume", "volume_size": 5,
	"boot_index": 0, "delete_on_termination": true}`

func mapping(devices ...string) string {
	return `"block_device_mapping_v2": [` + strings.Join(devices, ", ") + `]`
}

func (c *volumeCloud) instance(name string) *instances.Instance {
	return instances.GetInstance(c.Core.Stale(), structs.InstanceID(c.ids[name]))
}

func (c *volumeCloud) volume(name string) *volumes.Volume {
	return volumes.GetVolume(c.Core.Stale(), structs.VolumeID(c.ids[name]))
}

// disks returns the devices of an instance with the statuses of their volumes, and names those
// <name-vda> and so on.
func (c *volumeCloud) disks(name string) (list []string) {
	for a := range volumes.InstanceDisks(c.Core.Stale(), c.instance(name).ID) {
		device := strings.TrimPrefix(a.Device, "/dev/")
		c.ids[name+"-"+device] = string(a.VolumeID)
		list = append(list, device+" "+string(c.volume(name+"-"+device).Status))
	}
	return list
}

func TestAttachAndDetachVolumes(t *testing.T) {
	t.Parallel()
	c := newVolumeCloud(t)
	c.boot("vm", 202, `"imageRef": "<image>"`)
	c.boot("second", 202, `"imageRef": "<image>"`)
	c.make("foreign", `bob POST /v3/volumes 202 {"volume": {"size": 1}}`)
	const attachments = "/servers/<vm>/os-volume_attachments"
	c.do(`alice POST ` + attachments + ` 404 {"volumeAttachment": {"volumeId": "<foreign>"}}`)
	c.do(`bob POST ` + attachments + ` 404 {"volumeAttachment": {"volumeId": "<foreign>"}}`)
	c.do(`reader POST ` + attachments + ` 403 {"volumeAttachment": {"volumeId": "<data>"}}`)
	require.Contains(t, c.do(`alice POST `+attachments+` 200 {"volumeAttachment": {"volumeId": "<data>", "tag": "db"}}`),
		`"device":"/dev/vdb"`)
	require.Equal(t, []string{"vdb in-use"}, c.disks("vm"))
	require.Contains(t, c.do(`alice GET /servers/<vm> 200`), c.expand(`[{"id":"<data>","delete_on_termination":false}]`))
	c.do(`alice POST ` + attachments + ` 400 {"volumeAttachment": {"volumeId": "<data>"}}`)
	c.do(`alice POST /servers/<second>/os-volume_attachments 400 {"volumeAttachment": {"volumeId": "<data>"}}`)
	c.do(`alice DELETE /v3/volumes/<data> 400`)

	c.call(`alice DELETE ` + attachments + `/<data> 202`)
	require.Equal(t, volumes.Detaching, c.volume("data").Status)
	c.Core.Drive(func(*instances.Operation) string { return "the guest does not let go" })
	require.Equal(t, volumes.InUse, c.volume("data").Status)

	c.do(`alice POST /servers/<vm>/action 202 {"shelve": null}`)
	require.Equal(t, []string{"vdb reserved"}, c.disks("vm"))
	c.do(`alice DELETE ` + attachments + `/<data> 202`)
	c.do(`alice POST ` + attachments + ` 200 {"volumeAttachment": {"volumeId": "<data>"}}`)
	c.do(`alice PUT ` + attachments + `/<data> 202 {"volumeAttachment": {"volumeId": "<data>",
		"delete_on_termination": true}}`)
	c.do(`alice POST /servers/<vm>/action 202 {"unshelve": null}`)
	require.Equal(t, []string{"vdb in-use"}, c.disks("vm"))
	require.Contains(t, c.do(`alice GET /servers/<vm>/os-instance-actions 200`), `"action":"attach_volume"`)
	c.do(`alice DELETE /servers/<vm> 204`)
	require.Nil(t, c.volume("data"))
}

func TestInvalidBlockDeviceMappings(t *testing.T) {
	t.Parallel()
	c := newVolumeCloud(t)
	c.make("foreign", `bob POST /v3/volumes 202 {"volume": {"size": 1}}`)
	existing := func(name, more string) string {
		return `{"source_type": "volume", "uuid": "<` + name + `>", "destination_type": "volume"` + more + `}`
	}
	blank := func(more string) string { return `{"source_type": "blank", "destination_type": "volume"` + more + `}` }
	for attributes, message := range map[string]string{
		mapping(existing("data", `, "boot_index": 0`)):                          "is not bootable",
		mapping(existing("data", "")):                                           "Missing imageRef",
		mapping(rootFromImage, existing("foreign", "")):                         "failed to get volume",
		mapping(rootFromImage, existing("data", `, "boot_index": 2`)):           "Boot sequence",
		mapping(rootFromImage, rootFromImage):                                   "Boot sequence",
		mapping(rootFromImage, existing("data", ""), existing("data", "")):      "already attached",
		mapping(rootFromImage, existing("data", `, "volume_type": "x"`)):        "volume type to existing volume",
		mapping(rootFromImage, existing("data", `, "disk_bus": "floppy"`)):      "want virtio",
		mapping(rootFromImage, existing("data", "")) + `, "max_count": 2`:       "multiple instances",
		mapping(rootFromImage, blank("")):                                       "non-zero size",
		mapping(rootFromImage, blank(`, "volume_size": 1, "volume_type": "x"`)): "could not be found",
	} {
		require.Contains(t, c.boot("vm", 400, attributes), message)
	}
	require.Contains(t, c.boot("vm", 403, mapping(rootFromImage, blank(`, "volume_size": 999`))), "gigabytes quota")
	require.Zero(t, count(c.Core))
	require.Len(t, slices.Collect(volumes.Volumes(c.Core.Stale())), 2)
	require.Equal(t, volumes.Available, c.volume("data").Status)
}

func TestLifeOfAnInstanceOnAVolume(t *testing.T) {
	t.Parallel()
	c := newVolumeCloud(t)
	c.boot("vm", 202, mapping(`{"source_type": "volume", "uuid": "<data>", "destination_type": "volume"}`, rootFromImage))
	both := []string{"vda in-use", "vdb in-use"}
	require.Equal(t, both, c.disks("vm"))
	require.Contains(t, c.do(`alice GET /servers/<vm> 200`), `"image":""`)
	require.Equal(t, map[string]string{"os_distro": "image"}, c.instance("vm").ImageProps)
	require.Zero(t, instances.GetHostUsage(c.Core.Stale(), c.instance("vm").HostID).Used.DiskGiB)
	require.Equal(t, c.instance("vm").HostID, c.volume("vm-vda").Engine, "a new volume is on the guest's host")
	c.do(`alice DELETE /servers/<vm>/os-volume_attachments/<vm-vda> 400`)
	c.do(`alice POST /servers/<vm>/action 400 {"createBackup": {"name": "b", "backup_type": "t", "rotation": 1}}`)

	for _, action := range []string{`{"rescue": {}}`, `{"unrescue": null}`, `{"shelve": null}`, `{"unshelve": null}`,
		`{"migrate": null}`, `{"revertResize": null}`, `{"os-migrateLive": {"host": null, "block_migration": "auto"}}`,
		`{"rebuild": {"imageRef": "<other>"}}`} {
		status := "202"
		if strings.HasPrefix(action, `{"rescue`) {
			status = "200"
		}
		c.do(`admin POST /servers/<vm>/action ` + status + " " + action)
		if host := c.instance("vm").HostID; host != "" {
			require.Equal(t, both, c.disks("vm"), action)
			require.Equal(t, []structs.HostID{host}, c.volume("data").Hosts, action)
		}
	}
	require.Equal(t, c.ids["other"], c.volume("vm-vda").ImageMetadata["image_id"])
	c.version = "2.86"
	c.do(`alice POST /servers/<vm>/action 400 {"rescue": {}}`)
	c.do(`alice POST /servers/<vm>/action 400 {"rebuild": {"imageRef": "<image>"}}`)
	c.do(`alice POST /servers/<vm>/action 202 {"rebuild": {"imageRef": "<other>"}}`)

	c.do(`alice DELETE /servers/<vm> 204`)
	require.Nil(t, c.volume("vm-vda"))
	require.Equal(t, volumes.Available, c.volume("data").Status)
}

func TestImageOfAnInstanceOnAVolume(t *testing.T) {
	t.Parallel()
	c := newVolumeCloud(t)
	c.boot("vm", 202, mapping(rootFromImage, `{"source_type": "volume", "uuid": "<data>", "tag": "db"}`))
	var made struct {
		ID string `json:"image_id"`
	}
	require.NoError(t, json.Unmarshal([]byte(c.do(`alice POST /servers/<vm>/action 202 {"createImage": {"name": "s"}}`)),
		&made))
	c.ids["saved"] = made.ID
	require.Len(t, slices.Collect(volumes.Snapshots(c.Core.Stale())), 2)

	// The stock client lists the image as the local root disk.
	c.boot("copy", 202, `"imageRef": "<saved>", `+mapping(
		`{"source_type": "image", "uuid": "<saved>", "destination_type": "local", "boot_index": 0}`))
	require.Equal(t, []string{"vda in-use", "vdb in-use"}, c.disks("copy"))
	require.EqualValues(t, 5, c.volume("copy-vda").SizeGiB)
	require.NotEmpty(t, c.volume("copy-vdb").Origin.SnapshotID)
	require.Equal(t, "image", c.instance("copy").ImageProps["os_distro"])

	c.boot("less", 202, `"imageRef": "<saved>", "block_device_mapping": [{"device_name": "vdb", "no_device": true}]`)
	require.Equal(t, []string{"vda in-use"}, c.disks("less"))
	c.do(`alice POST /servers/<vm>/action 400 {"rebuild": {"imageRef": "<saved>"}}`)
}

func TestFailedBuildLeavesNoVolume(t *testing.T) {
	t.Parallel()
	c := newVolumeCloud(t)
	c.make("vm", `alice POST /servers 202 {"server": {"name": "vm", "flavorRef": "1", "networks": "none", `+
		mapping(rootFromImage, `{"source_type": "volume", "uuid": "<data>", "delete_on_termination": true}`)+`}}`)
	require.Equal(t, []string{"vda creating", "vdb reserved"}, c.disks("vm"))
	c.Core.Drive(func(op *instances.Operation) string {
		return map[instances.StepName]string{instances.StepSpawn: "no guest"}[op.Step]
	})
	c.rest()
	require.Equal(t, instances.VMError, c.instance("vm").VM)
	require.Nil(t, c.volume("vm-vda"))
	require.Equal(t, volumes.Available, c.volume("data").Status, "a volume that existed is kept")
}

func TestOldBlockDeviceMapping(t *testing.T) {
	t.Parallel()
	c := newVolumeCloud(t)
	c.make("root", `alice POST /v3/volumes 202 {"volume": {"size": 1, "imageRef": "<image>"}}`)
	c.make("snap", `alice POST /v3/snapshots 202 {"snapshot": {"volume_id": "<data>"}}`)
	c.rest()
	c.boot("vm", 202, `"block_device_mapping": [{"device_name": "/dev/vdb", "snapshot_id": "<snap>"},
		{"device_name": "vda", "volume_id": "<root>"}]`)
	require.Equal(t, []string{"vda in-use", "vdb in-use"}, c.disks("vm"))
	require.Equal(t, c.ids["root"], c.ids["vm-vda"])
}

func TestImageCannotListWrongSizesOrDataOfOthers(t *testing.T) {
	t.Parallel()
	c := newVolumeCloud(t)
	c.make("snap", `alice POST /v3/snapshots 202 {"snapshot": {"volume_id": "<data>"}}`)
	c.rest()
	c.ids["evil"] = "cccccccc-31e7-49b7-b260-868f441e862b"
	for devices, message := range map[string]string{
		`{"source_type": "blank", "destination_type": "volume", "volume_size": 9223372036854775807}`: "volume_size",
		`{"source_type": "blank", "destination_type": "local", "volume_size": -5000}`:                "volume_size",
		`{"source_type": "volume", "volume_id": "<data>", "delete_on_termination": true}`:            "lists the volume",
		`{"source_type": "snapshot", "snapshot_id": "<snap>"}`:                                       "lists the snapshot",
	} {
		apitest.Propose(t, c.Core, images.ImageUpsert, &images.ImageUpsertRequest{Image: images.Image{
			ID: structs.ImageID(c.ids["evil"]), ProjectID: apitest.BobProject, Status: images.ImageActive, Size: 1,
			Visibility: "public", Properties: map[string]string{"block_device_mapping": c.expand("[" + devices + "]")}},
			Create: images.GetImage(c.Core.Stale(), structs.ImageID(c.ids["evil"])) == nil})
		require.Contains(t, c.boot("vm", 400, `"imageRef": "<evil>"`), message)
	}
}

func TestRebuildWaitsForSnapshots(t *testing.T) {
	t.Parallel()
	c := newVolumeCloud(t)
	c.boot("vm", 202, mapping(rootFromImage))
	c.disks("vm")
	c.call(`alice POST /servers/<vm>/action 202 {"createImage": {"name": "before"}}`)
	require.Len(t, c.volume("vm-vda").Jobs, 1)
	c.call(`alice POST /servers/<vm>/action 409 {"rebuild": {"imageRef": "<other>"}}`)
}

func TestAnAssistedSnapshotIsRefusedForItsRealReason(t *testing.T) {
	t.Parallel()
	c := newVolumeCloud(t)
	const ask = `admin POST /os-assisted-volume-snapshots 400 {"snapshot": {"volume_id": "<data>",
		"create_info": {"snapshot_id": "s", "type": "qcow2", "new_file": "f"}}}`
	require.Contains(t, c.do(ask), "No volume Block Device Mapping")
	c.boot("vm", 202, `"imageRef": "<image>"`)
	c.do(`alice POST /servers/<vm>/os-volume_attachments 200 {"volumeAttachment": {"volumeId": "<data>"}}`)
	require.Contains(t, c.do(ask), "Hypervisors do not assist")
}

func TestMoreVolumesThanLetters(t *testing.T) {
	t.Parallel()
	c := newVolumeCloud(t)
	c.do(`admin PUT /v3/os-quota-sets/` + apitest.AliceProject + ` 200 {"quota_set": {"volumes": 40}}`)
	c.boot("vm", 202, `"imageRef": "<image>"`)
	for range 30 {
		c.make("more", `alice POST /v3/volumes 202 {"volume": {"size": 1}}`)
		c.rest()
		c.do(`alice POST /servers/<vm>/os-volume_attachments 200 {"volumeAttachment": {"volumeId": "<more>"}}`)
	}
	require.Equal(t, []string{"vdz in-use", "vdaa in-use", "vdab in-use"}, c.disks("vm")[24:27])
}

func TestBlankRootVolume(t *testing.T) {
	t.Parallel()
	c := newVolumeCloud(t)
	const blank = `{"boot_index": 0, "source_type": "blank", "destination_type": "volume", "volume_size": 1}`
	const iso = `{"boot_index": 1, "source_type": "image", "uuid": "<image>", "destination_type": "volume",
		"volume_size": 1, "device_type": "cdrom"}`
	for _, attributes := range []string{mapping(blank), mapping(blank, iso), `"imageRef": "<image>", ` + mapping(blank)} {
		c.boot("vm", 202, attributes)
		require.Equal(t, instances.VMActive, c.instance("vm").VM)
		require.Contains(t, c.disks("vm"), "vda in-use")
	}
}

func TestRootDeviceFollowsTheBus(t *testing.T) {
	t.Parallel()
	c := newVolumeCloud(t)
	c.ids["scsi"] = "cccccccc-31e7-49b7-b260-868f441e862b"
	apitest.Propose(t, c.Core, images.ImageUpsert, &images.ImageUpsertRequest{Create: true, Image: images.Image{
		ID: structs.ImageID(c.ids["scsi"]), Status: images.ImageActive, Visibility: "public", Size: 1, SHA512: "scsi",
		Properties: map[string]string{"hw_disk_bus": "scsi"}}})
	for _, attributes := range []string{`"imageRef": "<scsi>"`,
		mapping(strings.Replace(rootFromImage, "<image>", "<scsi>", 1)),
		mapping(strings.Replace(rootFromImage, "{", `{"disk_bus": "scsi", `, 1))} {
		c.boot("vm", 202, attributes)
		require.Contains(t, c.call("admin GET /servers/<vm> 200"), `root_device_name":"/dev/sda"`)
		require.Contains(t, c.call("admin GET /servers?all_tenants=1&root_device_name=sda 200"), c.ids["vm"])
	}
}

func TestActionsWaitForAnAttachment(t *testing.T) {
	t.Parallel()
	for _, action := range []string{`"os-stop": null`, `"reboot": {"type": "HARD"}`, `"createImage": {"name": "i"}`,
		`"migrate": null`} {
		c := newVolumeCloud(t)
		c.boot("vm", 202, mapping(rootFromImage))
		c.call(`alice POST /servers/<vm>/os-volume_attachments 200 {"volumeAttachment": {"volumeId": "<data>"}}`)
		answered := make(chan string)
		go func() { answered <- c.call("admin POST /servers/<vm>/action 202 {" + action + "}") }()
		select {
		case text := <-answered:
			t.Fatalf("%s has not waited: %s", action, text)
		case <-time.After(50 * time.Millisecond):
		}
		c.rest()
		<-answered
		require.Contains(t, c.disks("vm"), "vdb in-use")
	}
}

func TestFailedRebuildKeepsImageOfRootVolume(t *testing.T) {
	t.Parallel()
	c := newVolumeCloud(t)
	c.boot("vm", 202, mapping(rootFromImage))
	c.call(`alice POST /servers/<vm>/action 202 {"rebuild": {"imageRef": "<other>"}}`)
	c.Core.Drive(func(*instances.Operation) string { return "refused" })
	require.Equal(t, "image", c.instance("vm").ImageProps["os_distro"])
	require.Equal(t, c.ids["image"], compute.RootImageID(c.Core.Stale(), c.instance("vm").ID))
}
