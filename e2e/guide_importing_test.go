//go:build e2e

package e2e

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

const guideOVF = `<Envelope xmlns="http://schemas.dmtf.org/ovf/envelope/1">
<References><File id="file" href="root.vmdk"/></References>
<DiskSection><Disk diskId="root" fileRef="file" capacity="21" capacityAllocationUnits="byte * 2^20"/></DiskSection>
<VirtualSystem id="appliance"><Name>appliance</Name><VirtualHardwareSection>
<Item><ResourceType>3</ResourceType><VirtualQuantity>1</VirtualQuantity></Item>
<Item><ResourceType>4</ResourceType><VirtualQuantity>128</VirtualQuantity>
<AllocationUnits>byte * 2^20</AllocationUnits></Item>
<Item><ResourceType>17</ResourceType><HostResource>ovf:/disk/root</HostResource></Item>
<Item><ResourceType>10</ResourceType><Connection>VM Network</Connection></Item>
</VirtualHardwareSection></VirtualSystem></Envelope>`

// importSources has the descriptors of the page's machines, and stand-ins for the programs of other products.
var importSources = map[string]string{
	"domain.xml":    importedDomain,
	"appliance.ovf": guideOVF,
	"104.conf":      "name: pve\nmemory: 128\nvirtio0: local:root.raw\nnet0: virtio=52:54:00:00:01:04,bridge=vmbr0\n",
	"pvesm":         "#!/bin/sh\necho $PWD/${2#local:}",
	"qm":            "#!/bin/sh\necho status: stopped",
	"virt-v2v":      "#!/bin/sh\nsed '/hostdev/d; s/br0/VM Network/' domain.xml >web.xml",
	// A guest writes to its disk as it shuts down.
	"virsh": `#!/bin/sh
		case $1 in
		dumpxml) cat domain.xml ;;
		shutdown) sed -i "s/ id='1'//" domain.xml; echo last words 1<>root.raw ;;
		esac`,
}

const fakeWithUEFI = `plugin "fake" {
	config { traits = ["COMPUTE_FIRMWARE_UEFI"] }
}
`

func TestGuideImporting(t *testing.T) {
	t.Parallel()
	old := newImportFleet(t)
	f := fleetSpec{clients: 1, lease: time.Minute, server: steadyLeader,
		clientBlock: func(int) string { return "drivers = [\"fake\"]\n" },
		clientFile:  func(int) string { return fakeWithUEFI }}.start(t)
	f.awaitCLI("true", "{{.schedulable}}", "host", "status", f.clients[0].name)
	f.awaitCLI("up", "{{range .}}{{.status}}{{end}}", "volume", "stores")
	page, dir := readPage(t, "importing.md"), shortDir(t)
	for name, text := range importSources {
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o700))
	}
	h := newLocalShell(t, dir, f.adminCommand(f.servers[0]).Env...)
	root, data := filepath.Join(dir, "root.raw"), filepath.Join(dir, "data.raw")
	scribble(t, root, 0, 4<<20, 20<<20)
	scribble(t, data, 8<<20)
	f.line("network create -cidr 10.1.0.0/24 private")
	f.line("flavor create -vcpus 2 -memory 128 -disk 1 small")
	f.line("flavor create -memory 512 -disk 1 m1.large")
	// The deletion frees the name and the MAC address for the next example.
	compareAndDelete := func(name string, disks ...string) {
		requireSameDisks(t, f.exported(name), disks...)
		f.line("instance delete " + name)
	}

	page.follow(h, "import -dry-run")
	page.follow(h, "import -force")
	page.follow(h, "instance console")
	page.follow(h, "instance export", "/srv", dir)
	requireSameDisks(t, dir+"/web", root, data)
	f.line("instance delete web")

	h.run(`sed -i "/hostdev/d; s/<domain/& id='1'/" domain.xml; virsh dumpxml web >web.xml`)
	page.follow(h, "import -stage")
	compareAndDelete("web", root, data)

	page.follow(h, "104.conf", "/etc/pve/qemu-server", dir)
	compareAndDelete("pve", root)

	h.run(`qemu-img convert -f raw -O vmdk -o subformat=streamOptimized root.raw root.vmdk
		tar -cf appliance.ova appliance.ovf root.vmdk`)
	page.follow(h, "appliance.ova")
	compareAndDelete("appliance", root)

	page.follow(h, "virt-v2v", "/var/tmp", dir)
	compareAndDelete("web", root, data)

	h.run("cp root.raw root.img; cp data.raw data.img")
	page.follow(h, "root.img")
	compareAndDelete("db", root, data)

	old.line("instance run -flavor small -image test -network none www")
	old.line("instance stop www")
	old.stock(old.servers[0]) // writes clouds.yaml
	h.run("sed 's/ test:/ old:/' " + old.servers[0].dir + "/clouds.yaml >clouds.yaml")
	page.follow(h, "openstack:old")
	f.line("instance start www")
	page.requireComplete()
}
