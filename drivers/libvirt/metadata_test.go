package libvirt

import (
	"cmp"
	"encoding/xml"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

const testID = "11111111-2222-4333-8444-555555555555"

// libvirt writes our element back with a prefix, and other tools put theirs beside it.
func TestMetadataAsLibvirtWritesIt(t *testing.T) {
	t.Parallel()
	meta, err := parseMetadata(`
		<x:other xmlns:x="https://example.org/x"><x:instance><generation>1</generation></x:instance></x:other>
		<k:instance xmlns:k="https://kilonova.cloud/xmlns/libvirt/instance/1">
			<k:generation>9</k:generation><k:folder>/i/x</k:folder><k:future/>
		</k:instance>`)
	require.NoError(t, err)
	require.EqualValues(t, 9, meta.Generation)
	require.Equal(t, "/i/x", meta.Folder)
	for _, none := range []string{"", "<x:other xmlns:x='https://example.org/x'/>"} {
		meta, err = parseMetadata(none)
		require.NoError(t, err)
		require.Nil(t, meta)
	}
	_, err = parseMetadata("<k:instance")
	require.Error(t, err)
}

func TestSpecsThatNoHostCanMake(t *testing.T) {
	t.Parallel()
	for want, change := range map[string]func(*driver.InstanceSpec){
		"uuid":               func(s *driver.InstanceSpec) { s.InstanceID = "../../etc" },
		"lower case":         func(s *driver.InstanceSpec) { s.InstanceID = "AAAAAAAA-2222-4333-8444-555555555555" },
		"vCPUs":              func(s *driver.InstanceSpec) { s.VCPUs = 0 },
		"MiB of memory":      func(s *driver.InstanceSpec) { s.MemoryMiB = 0 },
		"negative":           func(s *driver.InstanceSpec) { s.SwapMiB = -1 },
		"no image":           func(s *driver.InstanceSpec) { s.Image = nil },
		"qcow2 or raw":       func(s *driver.InstanceSpec) { s.Image.Format = "vmdk" },
		"exactly one of":     func(s *driver.InstanceSpec) { s.Volumes = []driver.Volume{{ID: "v"}} },
		"control characters": func(s *driver.InstanceSpec) { s.Hostname = "a\nb" },
		"MAC address": func(s *driver.InstanceSpec) {
			s.Interfaces = []driver.Interface{{MAC: "x", Tap: &driver.TapInterface{Device: "t"}}}
		},
		"no tap": func(s *driver.InstanceSpec) { s.Interfaces = []driver.Interface{{MAC: "fa:16:3e:00:00:01"}} },
	} {
		spec := &driver.InstanceSpec{InstanceRef: driver.InstanceRef{InstanceID: testID}, VCPUs: 1, MemoryMiB: 96,
			Image: &driver.Image{Format: "qcow2"}}
		require.NoError(t, checkSpec(spec))
		change(spec)
		err := cmp.Or(checkSpec(spec), checkImage(spec))
		require.ErrorIs(t, err, driver.ErrInvalid, want)
		require.ErrorContains(t, err, want)
	}
}

// TestAttachedDevices reads the places of a guest's interfaces from what libvirt made of its
// definition.
func TestAttachedDevices(t *testing.T) {
	t.Parallel()
	d := &description{}
	require.NoError(t, xml.Unmarshal([]byte(`<domain><devices>
		<interface type='ethernet'><target dev='tap1' managed='no'/><alias name='ua-p1'/>
			<address type='pci' domain='0x0000' bus='0x01' slot='0x1f' function='0x2'/></interface>
		<interface type='ethernet'><target dev='tap2'/><alias name='ua-p2'/></interface>
		<interface type='network'><target dev='vnet0'/><alias name='net0'/></interface>
	</devices></domain>`), d))
	require.Equal(t, []driver.AttachedDevice{
		{ID: "p1", Name: "tap1", Bus: "pci", Address: "0000:01:1f.2"}, {ID: "p2", Name: "tap2"},
	}, d.attached())
}
