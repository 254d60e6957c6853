package vmsource

import (
	"bytes"
	"encoding/binary"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/stretchr/testify/require"
)

// variants returns a descriptor as other products and editors save it.
func variants(text string) map[string][]byte {
	wide := func(order binary.AppendByteOrder) (encoded []byte) {
		for _, unit := range utf16.Encode([]rune("\ufeff" + strings.Replace(text, "UTF-8", "UTF-16", 1))) {
			encoded = order.AppendUint16(encoded, unit)
		}
		return encoded
	}
	return map[string][]byte{
		"plain":            []byte(text),
		"BOM":              []byte("\ufeff" + text),
		"CRLF":             []byte(strings.ReplaceAll(text, "\n", "\r\n")),
		"empty first line": []byte("\n" + text),
		"UTF-16LE":         wide(binary.LittleEndian),
		"UTF-16BE":         wide(binary.BigEndian),
	}
}

func disksOf(m *Machine) (disks []string) {
	for _, d := range m.Disks {
		disks = append(disks, strings.Join(strings.Fields(d.Name+" "+d.format+" "+d.Bus), " "))
	}
	return disks
}

func portsOf(m *Machine) (ports []string) {
	for _, p := range m.Ports {
		text := p.NetworkName + " " + p.MAC
		for _, ip := range p.FixedIPs {
			text += " " + ip.Address.String()
		}
		ports = append(ports, text)
	}
	return ports
}

const domain = `<?xml version="1.0" encoding="UTF-8"?>
<domain type='kvm' id='7'>
  <name>büro</name>
  <memory unit='KiB'>4194304</memory>
  <vcpu placement='static' current='2'>8</vcpu>
  <os>
    <type arch='x86_64' machine='pc-q35-7.2'>hvm</type>
    <loader readonly='yes' secure='yes' type='pflash'>/usr/share/OVMF/OVMF_CODE_4M.ms.fd</loader>
    <nvram template='/usr/share/OVMF/OVMF_VARS_4M.ms.fd'>/nvram/office.fd</nvram>
  </os>
  <clock offset='localtime'/>
  <devices>
    <disk type='block' device='disk'><source dev='/dev/vg/data'/><target dev='vda' bus='virtio'/></disk>
    <disk type='file' device='cdrom'><target dev='sdb' bus='sata'/><boot order='1'/></disk>
    <disk type='file' device='disk'>
      <driver name='qemu' type='qcow2'/><source file='/images/office.qcow2'/><target dev='sda'/><boot order='2'/>
    </disk>
    <disk type='network' device='disk'>
      <auth username='cloud'><secret type='ceph' usage='key'/></auth>
      <source protocol='rbd' name='pool/logs'><host name='mon.example'/></source><target dev='vdb' bus='virtio'/>
    </disk>
    <controller type='scsi' index='0' model='virtio-scsi'/>
    <interface type='bridge'>
      <mac address='52:54:00:AA:BB:01'/><source bridge='br0'/><model type='e1000e'/>
      <filterref filter='clean-traffic'><parameter name='IP' value='192.0.2.7'/></filterref>
    </interface>
    <interface type='network'><source network='lab'/><vlan><tag id='12'/></vlan><model type='virtio'/></interface>
    <hostdev mode='subsystem' type='pci'><source><address bus='1' slot='0' function='0'/></source></hostdev>
    <tpm model='tpm-crb'><backend type='emulator' version='2.0'/></tpm>
  </devices>
</domain>
`

func TestLibvirt(t *testing.T) {
	t.Parallel()
	all := variants(domain)
	all["Latin-1"] = []byte(strings.NewReplacer("UTF-8", "ISO-8859-1", "ü", "\xfc").Replace(domain))
	for name, encoded := range all {
		text, err := readText(bytes.NewReader(encoded))
		require.NoError(t, err, name)
		m, err := parseLibvirt(text, t.TempDir())
		require.NoError(t, err, name)
		require.Equal(t, "büro", m.Instance.Name, name)
		require.Equal(t, 2, m.Instance.Flavor.VCPUs)
		require.EqualValues(t, 4096, m.Instance.Flavor.MemoryMiB)
		require.Equal(t, "pc-q35-7.2", m.Instance.MachineType)
		require.Equal(t, map[string]string{"hw_machine_type": "q35", "hw_firmware_type": "uefi", "os_type": "windows",
			"os_secure_boot": "optional", "hw_scsi_model": "virtio-scsi", "hw_vif_model": "e1000e",
			"hw_tpm_version": "2.0"}, m.Instance.ImageProperties)
		require.Equal(t, []string{"/images/office.qcow2 qcow2 scsi", "/dev/vg/data raw virtio",
			"rbd:pool/logs virtio"}, disksOf(m))
		require.Contains(t, m.Disks[2].address, `"user":"cloud"`)
		require.Equal(t, []string{"br0 52:54:00:aa:bb:01 192.0.2.7", "lab.12 "}, portsOf(m))
		require.Equal(t, "/nvram/office.fd", m.variables.path)
		require.Len(t, m.Dropped, 2)
		require.Len(t, m.Notes, 3, "the drive, the boot disk and the second card")
		running, err := m.Running(t.Context())
		require.NoError(t, err)
		require.Contains(t, running, "id of a running domain")
	}
}

func TestLibvirtUnits(t *testing.T) {
	t.Parallel()
	for memory, want := range map[string]int64{`>1024`: 1, ` unit='b'>1048577`: 2, ` unit='MB'>1000`: 954,
		` unit='M'> 512 `: 512, ` unit='GiB'>2`: 2048, ` unit='t'>1`: 1 << 20} {
		m, err := parseLibvirt([]byte(strings.Replace(domain, ` unit='KiB'>4194304`, memory, 1)), ".")
		require.NoError(t, err, memory)
		require.Equal(t, want, m.Instance.Flavor.MemoryMiB, memory)
	}
}

func TestLibvirtRefusals(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ old, new, want string }{
		{"x86_64", "aarch64", "want x86"},
		{"pc-q35-7.2", "microvm", "invalid machine type"},
		{">hvm<", ">exe<", "want hvm"},
		{"'KiB'", "'pages'", "invalid unit"},
		{">4194304", ">9999999999999999", "invalid memory"},
		{"'rbd'", "'iscsi'", "cannot be read"},
		{"'vda' bus='virtio'", "'xvda' bus='xen'", `the bus "xen"`},
		{"<target dev='sda'/>", "<target dev='sda'/><encryption format='luks'/>", "encrypts"},
		{"AA:BB:01", "AA:BB", "invalid MAC"},
		{"UTF-8", "EBCDIC", "invalid encoding"},
		{"büro", "&secret;", "invalid XML"},
		{"</domain>", "", "invalid XML"},
	} {
		_, err := parseLibvirt([]byte(strings.Replace(domain, c.old, c.new, 1)), ".")
		require.ErrorContains(t, err, c.want, c.new)
	}
	_, err := readText(strings.NewReader(strings.Repeat(" ", maxDescriptor+1)))
	require.ErrorContains(t, err, "at most 4 MiB")
}

func FuzzDescriptors(f *testing.F) {
	f.Add([]byte(domain))
	f.Add([]byte(appliance))
	f.Fuzz(func(t *testing.T, encoded []byte) {
		text, _ := readText(bytes.NewReader(encoded))
		_, _ = parseLibvirt(text, t.TempDir())
		_, _ = parseOVF(text, anyFile)
	})
}
