package domain_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt/domain"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// A volume that is attached later is like one that the guest was made with.
func TestVolumeFor(t *testing.T) {
	t.Parallel()
	const disk, cd = `volume {"Device": "vdc"}`, `volume {"CDROM": true}`
	for _, c := range [][2]string{
		{"", disk}, {"", cd}, {"image hw_machine_type=q35", cd}, {"image hw_disk_bus=scsi", disk},
		{`settings {"disk_io_thread": false}`, disk}, {"disks\n" + `volume {"BootIndex": 0, "Bus": "sata"}`, disk},
		{`settings {"disk_io": "auto"}`, `volume {"Device": "vdc", "Block": {"Path": "/dev/x"}}`},
	} {
		p := plan(t, c[0]+"\n"+c[1])
		want := build(t, c[0]+"\n"+c[1]).Devices.Disks
		got, err := domain.VolumeFor(build(t, c[0]), p.Host, p.Settings, &p.Spec.Volumes[len(p.Spec.Volumes)-1])
		require.NoError(t, err)
		require.Equal(t, want[len(want)-1], *got, c)
	}
}

func TestMoveVolume(t *testing.T) {
	t.Parallel()
	request := func(socket string) string {
		return `host {"Libvirt": 9002000}
			volume {"NBD": {"Socket": "` + socket + `"}, "Encryption": {"Format": "luks", "Passphrase": "a2V5"}}`
	}
	moved, there := build(t, request("/here")), plan(t, request("/there")).Spec
	domain.MoveVolume(&moved.Devices.Disks[1], there.InstanceID, new(there.Volumes[0].WithoutSecrets()))
	require.Equal(t, text(t, build(t, request("/there"))), text(t, moved))
}

func TestSecrets(t *testing.T) {
	t.Parallel()
	ceph := driver.Volume{ID: "a", RBD: &driver.RBDVolume{User: "u", Key: "Y2VwaA=="},
		Encryption: &driver.VolumeEncryption{Format: "luks", Passphrase: []byte("luks")}}
	secrets, err := domain.Secrets("i", ceph, driver.Volume{ID: "open", ISCSI: &driver.ISCSIVolume{}},
		driver.Volume{ID: "b", ISCSI: &driver.ISCSIVolume{User: "u", Password: "chap"}})
	require.NoError(t, err)
	values := map[string]string{}
	for _, s := range secrets {
		values[s.Usage] = string(s.Value)
		require.Contains(t, s.XML, `ephemeral="yes" private="yes"`)
	}
	require.Equal(t, map[string]string{"/kilonova/i/a/volume": "luks", "/kilonova/i/a/ceph": "ceph",
		"/kilonova/i/b/iscsi": "chap"}, values)

	ceph.RBD.Key = "no base64!"
	_, err = domain.Secrets("i", ceph)
	require.ErrorIs(t, err, driver.ErrInvalid)
	require.NotContains(t, err.Error(), ceph.RBD.Key)
}
