//go:build e2e

package e2e

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/coder/websocket"
	"github.com/stretchr/testify/require"
	"github.com/vmware/govmomi/vim25/mo"

	"github.com/kilonova-cloud/kilonova/drivers/vmware/testvcenter"
)

// newVMwareFleet starts a development agent whose hosts are the two clusters of a simulated vCenter.
func newVMwareFleet(t *testing.T, vc *testvcenter.VCenter, dir string) *fleet {
	program := filepath.Join(dir, "kilonova-driver-vmware")
	out, err := exec.Command("go", "build", "-o", program, "../drivers/vmware/kilonova-driver-vmware").CombinedOutput()
	require.NoError(t, err, "%s", out)
	var settings string
	for key, value := range vc.Settings() {
		text, err := json.Marshal(value)
		require.NoError(t, err)
		settings += fmt.Sprintf("%s = %s\n", key, text)
	}
	conf := filepath.Join(dir, "agent.hcl")
	require.NoError(t, os.WriteFile(conf, fmt.Appendf(nil, `
		server { lease_ttl = "1m" }
		client {
			drivers = ["vmware"]
			hosts   = ["c0", "c1"]
			network { bridge_mappings = { lab = %q, tagged = %q } }
		}
		plugin "vmware" {
			path = %q
			config {
				%s
			}
		}`, testvcenter.PortGroup, testvcenter.Switch, program, settings), 0o600))
	a := newDev(t, "-config", conf)
	return &fleet{t: t, servers: []*agent{a}, password: "kilonova", cloud: login(t, a.url(), "admin", "kilonova", "admin")}
}

// requireScreen does a viewer's handshake, and requires that it leads to the console of a simulated VM.
func requireScreen(t *testing.T, conn net.Conn, vm string) {
	t.Helper()
	defer conn.Close()
	require.NoError(t, conn.SetDeadline(time.Now().Add(time.Minute)))
	for _, step := range [][2]string{{"", "RFB 003.008\n"}, {"RFB 003.008\n", "\x01\x01"}, {"\x01", "\x00\x00\x00\x00"},
		{"\x01", strings.Repeat("\x00", 23) + string(rune(len(vm))) + vm}, {"keys", "keys"}} {
		_, err := io.WriteString(conn, step[0])
		require.NoError(t, err)
		answer := make([]byte, len(step[1]))
		_, err = io.ReadFull(conn, answer)
		require.NoError(t, err)
		require.Equal(t, step[1], string(answer))
	}
}

func requireVMwareConsoles(f *fleet, id, vm string) {
	t, c := f.t, f.cloud
	answer, err := c.send("POST", c.compute.Endpoint+"servers/"+id+"/remote-consoles",
		`{"remote_console": {"protocol": "mks", "type": "webmks"}}`)
	require.NoError(t, err)
	var created struct {
		Console struct{ URL string } `json:"remote_console"`
	}
	require.NoError(t, json.Unmarshal(answer, &created))
	require.Contains(t, created.Console.URL, f.servers[0].url()+"/console/mks?token=")

	listen := f.adminCommand(f.servers[0], "instance", "console", "-listen", "0", id)
	out, err := listen.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, listen.Start())
	address, err := bufio.NewReader(out).ReadString('\n')
	require.NoError(t, err)
	for range 2 { // a ticket opens one connection
		ws, _, err := websocket.Dial(t.Context(), created.Console.URL, nil)
		require.NoError(t, err)
		requireScreen(t, websocket.NetConn(t.Context(), ws, websocket.MessageBinary), vm)
		conn, err := net.Dial("tcp", strings.TrimSpace(address))
		require.NoError(t, err)
		requireScreen(t, conn, vm)
	}
	require.NoError(t, listen.Process.Signal(syscall.SIGINT))
	require.NoError(t, listen.Wait())
}

func TestVMware(t *testing.T) {
	if !*long {
		t.Skip("builds a second binary; needs -long")
	}
	t.Parallel()
	dir := t.TempDir()
	simulator, err := testvcenter.Build(dir)
	require.NoError(t, err)
	vc := testvcenter.Start(t, simulator)
	f := newVMwareFleet(t, vc, dir)
	s := newStock(t, f.servers[0], "kilonova-admin")
	s.quick = true
	openstack := func(line string) string { return strings.TrimSpace(s.run(strings.Fields(line)...)) }
	qemuImg := func(line string) {
		out, err := exec.Command("qemu-img", strings.Fields(line)...).CombinedOutput()
		require.NoError(t, err, "%s", out)
	}
	require.NoError(t, os.WriteFile(dir+"/raw", slices.Repeat([]byte("a system"), 1<<16), 0o600))
	qemuImg(fmt.Sprintf("convert -f raw -O vmdk %[1]s/raw %[1]s/vmdk", dir))
	for _, line := range []string{
		"image create --disk-format vmdk --file " + dir + "/vmdk system",
		"flavor create --ram 128 --disk 1 small", "flavor create --vcpus 2 --ram 256 --disk 2 large",
		"network create --disable-port-security --provider-network-type flat --provider-physical-network lab lab",
		"subnet create --network lab --no-dhcp --subnet-range 192.0.2.0/24 lab",
		fmt.Sprint("network create --disable-port-security --provider-network-type vlan tagged "+
			"--provider-physical-network tagged --provider-segment ", testvcenter.VLAN),
		"subnet create --network tagged --no-dhcp --subnet-range 198.51.100.0/24 tagged",
	} {
		openstack(line)
	}
	f.awaitCLI("true", "{{.schedulable}}", "host", "status", "c0")
	f.awaitCLI("true", "{{.schedulable}}", "host", "status", "c1")
	id := openstack("server create --flavor small --image system --network lab --availability-zone nova:c0 " +
		"-f value -c id web")
	await := func(want string) {
		t.Helper()
		f.awaitCLI(want, "{{.status}} {{.host}}{{with .operation}} busy{{end}}", "instance", "status", id)
	}
	act := func(action, want string) {
		t.Helper()
		require.NoError(t, f.cloud.act(id, action))
		await(want)
	}
	only := func() mo.VirtualMachine {
		t.Helper()
		vms := vc.VMs()
		require.Len(t, vms, 1)
		return vms[0]
	}
	await("ACTIVE c0")
	require.EqualValues(t, 2, only().Summary.Config.NumVirtualDisks, "the root disk and the config drive")
	require.Len(t, vc.Templates(), 1)
	openstack("server add network web tagged")
	await("ACTIVE c0")
	require.EqualValues(t, 2, only().Summary.Config.NumEthernetCards)

	act(`{"migrate": null}`, "VERIFY_RESIZE c1")
	act(`{"revertResize": null}`, "ACTIVE c0")
	before := only()
	act(`{"os-migrateLive": {"host": null, "block_migration": "auto"}}`, "ACTIVE c1")
	require.Equal(t, before.Self, only().Self)
	require.NotEqual(t, before.ResourcePool, only().ResourcePool)
	openstack("server remove network web tagged")
	await("ACTIVE c1")
	require.NoError(t, f.cloud.act(id, `{"resize": {"flavorRef": "`+openstack("flavor show -f value -c id large")+`"}}`))
	waitStatus(t, f.cloud, time.Minute, "VERIFY_RESIZE", id)
	host := f.cli("instance", "status", "-t", "{{.host}}", id)
	act(`{"confirmResize": null}`, "ACTIVE "+host)
	require.EqualValues(t, 256, only().Config.Hardware.MemoryMB)

	requireVMwareConsoles(f, id, only().Name)
	act(`{"createImage": {"name": "copy"}}`, "ACTIVE "+host)
	openstack("image save --file " + dir + "/copy copy")
	qemuImg(fmt.Sprintf("compare -f raw -F vmdk %[1]s/raw %[1]s/copy", dir))
	act(`{"os-stop": null}`, "SHUTOFF "+host)
	openstack("server delete --wait web")
	require.Empty(t, vc.VMs())
	log, err := os.ReadFile(filepath.Join(f.servers[0].dir, "client", "plugins", "vmware.log"))
	require.NoError(t, err)
	require.NotContains(t, string(log)+f.servers[0].out.String(), testvcenter.Password)
}
