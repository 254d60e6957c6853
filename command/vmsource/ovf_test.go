package vmsource

import (
	"bytes"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

const appliance = `<?xml version="1.0" encoding="UTF-8"?>
<Envelope xmlns="http://schemas.dmtf.org/ovf/envelope/1" xmlns:ovf="http://schemas.dmtf.org/ovf/envelope/1"
    xmlns:rasd="urn:example:rasd" xmlns:vmw="http://www.vmware.com/schema/ovf">
  <References><File ovf:id="f1" ovf:href="shop disk.vmdk"/></References>
  <DiskSection>
    <Disk ovf:diskId="system" ovf:fileRef="f1" ovf:capacity="8" ovf:capacityAllocationUnits="byte * 2^20"/>
    <Disk ovf:diskId="spare" ovf:capacity="2" ovf:capacityAllocationUnits="byte * 2^30"/>
  </DiskSection>
  <DeploymentOptionSection>
    <Configuration ovf:id="tiny"/><Configuration ovf:id="usual" ovf:default="true"/>
  </DeploymentOptionSection>
  <VirtualSystem ovf:id="vm-7">
    <Name>shop</Name>
    <OperatingSystemSection ovf:id="1" vmw:osType="windows2019srv_64Guest"/>
    <VirtualHardwareSection>
      <Item ovf:configuration="usual huge">
        <rasd:ResourceType>3</rasd:ResourceType><rasd:VirtualQuantity> 4 </rasd:VirtualQuantity>
      </Item>
      <Item ovf:configuration="tiny">
        <rasd:ResourceType>3</rasd:ResourceType><rasd:VirtualQuantity>1</rasd:VirtualQuantity>
      </Item>
      <Item>
        <rasd:AllocationUnits>byte * 2^20</rasd:AllocationUnits><rasd:VirtualQuantity>2048</rasd:VirtualQuantity>
        <rasd:ResourceType>4</rasd:ResourceType>
      </Item>
      <Item ovf:bound="max">
        <rasd:ResourceType>4</rasd:ResourceType><rasd:VirtualQuantity>9000</rasd:VirtualQuantity>
      </Item>
      <Item>
        <rasd:InstanceID>3</rasd:InstanceID><rasd:ResourceSubType>VirtualSCSI</rasd:ResourceSubType>
        <rasd:ResourceType>6</rasd:ResourceType>
      </Item>
      <Item>
        <rasd:AddressOnParent>10</rasd:AddressOnParent><rasd:HostResource>ovf:/disk/spare</rasd:HostResource>
        <rasd:Parent>3</rasd:Parent><rasd:ResourceType>17</rasd:ResourceType>
      </Item>
      <Item>
        <rasd:AddressOnParent>2</rasd:AddressOnParent><rasd:HostResource>ovf:/disk/system</rasd:HostResource>
        <rasd:Parent>3</rasd:Parent><rasd:ResourceType>17</rasd:ResourceType>
      </Item>
      <Item>
        <rasd:Address>00:50:56:01:02:03</rasd:Address><rasd:Connection>VM Network</rasd:Connection>
        <rasd:ResourceSubType>VmxNet3</rasd:ResourceSubType><rasd:ResourceType>10</rasd:ResourceType>
      </Item>
      <vmw:Config ovf:required="false" vmw:key="firmware" vmw:value="efi"/>
    </VirtualHardwareSection>
  </VirtualSystem>
</Envelope>
`

func anyFile(name string) (member, error) { return member{path: name, length: 1}, nil }

func TestOVF(t *testing.T) {
	t.Parallel()
	all := variants(appliance)
	const memory = "byte * 2^20</rasd:AllocationUnits><rasd:VirtualQuantity>2048"
	for name, replacements := range map[string][]string{
		"other prefixes": {"rasd:", "r:", ":rasd=", ":r=", "ovf:/", "ovf:/", "ovf:", "ns0:", ":ovf=", ":ns0="},
		"prefixed names": {"<Item", "<ovf:Item", "</Item", "</ovf:Item", "<Disk ", "<ovf:Disk "},
		"VirtualBox": {memory, "MegaBytes</rasd:AllocationUnits><rasd:VirtualQuantity>2048", "ovf:/disk", "/disk",
			"00:50:56:01:02:03", "005056010203"},
		"version 2": {"<Item>\n        <rasd:Address>", "<EthernetPortItem><rasd:Address>",
			"</Item>\n      <vmw:", "</EthernetPortItem><vmw:"},
		"GiB":   {memory, "byte*2^30</rasd:AllocationUnits><rasd:VirtualQuantity>2"},
		"bytes": {memory, "byte</rasd:AllocationUnits><rasd:VirtualQuantity>2147483648"},
	} {
		all[name] = []byte(strings.NewReplacer(replacements...).Replace(appliance))
		require.NotEqual(t, appliance, string(all[name]), name)
	}
	for name, encoded := range all {
		text, err := readText(bytes.NewReader(encoded))
		require.NoError(t, err, name)
		m, err := parseOVF(text, anyFile)
		require.NoError(t, err, name)
		require.Equal(t, "shop", m.Instance.Name, name)
		require.Equal(t, 4, m.Instance.Flavor.VCPUs, name)
		require.EqualValues(t, 2048, m.Instance.Flavor.MemoryMiB, name)
		require.Equal(t, map[string]string{"hw_firmware_type": "uefi", "os_type": "windows",
			"hw_scsi_model": "vmpvscsi", "hw_vif_model": "vmxnet3"}, m.Instance.ImageProperties, name)
		require.Equal(t, []string{"shop disk.vmdk scsi", "spare scsi"}, disksOf(m), name)
		require.True(t, m.Disks[1].Blank())
		require.EqualValues(t, 2<<30, m.Disks[1].Size)
		require.Equal(t, []string{"VM Network 00:50:56:01:02:03"}, portsOf(m), name)
	}
}

func TestOVFRefusals(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ old, new, want string }{
		{"shop disk.vmdk", "../disk.vmdk", "inside of the package"},
		{"shop disk.vmdk", "/disk.vmdk", "inside of the package"},
		{"shop disk.vmdk", "https://example.org/disk.vmdk", "inside of the package"},
		{`ovf:id="f1"`, `ovf:id="f1" ovf:compression="gzip"`, "compressed or split"},
		{`ovf:fileRef="f1"`, `ovf:fileRef="f2"`, `no file "f2"`},
		{`ovf:fileRef="f1"`, `ovf:parentRef="spare"`, "changes to a parent"},
		{`ovf:capacity="2"`, `ovf:capacity="${size}"`, "invalid capacity"},
		{">byte * 2^20<", ">words<", "invalid unit"},
		{">byte * 2^20<", ">byte * 10^99<", "invalid memory"},
		{"windows2019srv_64Guest", "arm-debian12-64", "want x86"},
		{"</Envelope>", "<VirtualSystem/></Envelope>", "no single machine"},
	} {
		_, err := parseOVF([]byte(strings.Replace(appliance, c.old, c.new, 1)), anyFile)
		require.ErrorContains(t, err, c.want, c.new)
	}
}
