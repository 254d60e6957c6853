//go:build e2e

package e2e

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/drivers/redfish/testbmc"
)

// emulatedMachine is a QEMU on a wire, for a test BMC.
type emulatedMachine struct {
	space, mac, disk, monitor string
	args                      []string
	console                   output
	largeSectors              atomic.Bool // of a SCSI disk, from the next start
	process                   *os.Process
	ended                     chan struct{} // nil before the first start
}

// newEmulatedMachine returns a machine whose disk has the data of a former user. device is its disk's, and
// args are for QEMU.
func newEmulatedMachine(w *wire, number int, device string, args ...string) *emulatedMachine {
	dir, tap := w.t.TempDir(), fmt.Sprint("tap", number)
	m := &emulatedMachine{space: w.space("wire"), mac: fmt.Sprintf("52:54:00:00:00:%02x", number),
		disk: filepath.Join(dir, "disk"), monitor: filepath.Join(dir, "m")}
	require.NoError(w.t, os.WriteFile(m.disk, bytes.Repeat([]byte("former user "), 1<<18), 0o600))
	require.NoError(w.t, os.Truncate(m.disk, testbmc.DiskGiB<<30))
	w.ip("-n", m.space, "tuntap", "add", tap, "mode", "tap")
	w.ip("-n", m.space, "link", "set", tap, "master", "wire", "up")
	m.args = append(args, "-accel", "tcg", "-nodefaults", "-display", "none", "-serial", "stdio",
		"-m", fmt.Sprint(testbmc.MemoryMiB), "-monitor", "unix:"+m.monitor+",server,nowait",
		"-netdev", "tap,id=net,script=no,downscript=no,ifname="+tap,
		"-device", "virtio-net-pci,romfile=,netdev=net,mac="+m.mac,
		"-drive", "if=none,id=disk,format=raw,discard=unmap,detect-zeroes=unmap,file="+m.disk,
		"-device", device+",drive=disk,bootindex=2,serial="+testbmc.DiskSerial)
	w.t.Cleanup(func() {
		if w.t.Failed() {
			w.t.Logf("---- console of machine %d\n%s", number, tail(m.console.String(), 40))
		}
	})
	return m
}

func (m *emulatedMachine) Start(cd string) error {
	args := append([]string{"--net=/run/netns/" + m.space, "qemu-system-x86_64"}, m.args...)
	if m.largeSectors.Load() {
		args = append(args, "-global", "scsi-hd.logical_block_size=4096", "-global", "scsi-hd.physical_block_size=4096")
	}
	if cd != "" {
		args = append(args, "-drive", "if=none,id=cd,media=cdrom,format=raw,file="+cd,
			"-device", "ide-cd,drive=cd,bootindex=1")
	}
	cmd, ended := exec.Command("nsenter", args...), make(chan struct{})
	cmd.Stdout, cmd.Stderr = &m.console, &m.console
	if err := cmd.Start(); err != nil {
		return err
	}
	m.process, m.ended = cmd.Process, ended
	go func() { _ = cmd.Wait(); close(ended) }()
	return nil
}

func (m *emulatedMachine) PressButton() error {
	conn, err := net.Dial("unix", m.monitor)
	if err != nil {
		return err
	}
	defer conn.Close()
	_, err = io.WriteString(conn, "system_powerdown\n")
	err = cmp.Or(err, conn.(*net.UnixConn).CloseWrite())
	_, _ = io.Copy(io.Discard, conn) // QEMU drops the commands of a closed connection
	return err
}

func (m *emulatedMachine) Cut() {
	if m.Running() {
		_ = m.process.Kill()
		<-m.ended
	}
}

func (m *emulatedMachine) Running() bool {
	select {
	case <-m.ended:
		return false
	default:
		return m.ended != nil
	}
}

// staticNetwork is user data that does what cloud-init does with network_data.json, which the test guest ignores.
const staticNetwork = `#!/bin/sh
mount -r -t iso9660 "$(findfs LABEL=config-2)" /mnt/config
value() { sed -n 's/.*"'$1'": *"\([^"]*\)".*/\1/p' /mnt/config/openstack/latest/network_data.json; }
nic=$(grep -l "$(value ethernet_mac_address)" /sys/class/net/*/address | cut -d/ -f5)
ip addr add "$(value ip_address)/24" dev "$nic"
dropbear -R
`

// metalRack is a development agent with two machines: m1 has BIOS, and m2 has UEFI and a SCSI disk.
type metalRack struct {
	*stock
	agent    *agent
	cloud    *cloud
	machines map[string]*emulatedMachine
}

func shellLines(t *testing.T, dir, script string) {
	t.Helper()
	cmd := exec.Command("sh", "-ec", script)
	cmd.Env = append(os.Environ(), "DIR="+dir, "GUEST="+guestImage(t))
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s", out)
}

func newMetalRack(t *testing.T, w *wire, dir string) *metalRack {
	shellLines(t, dir, `go build -o $DIR ../drivers/redfish/kilonova-driver-redfish
		../scripts/redfish-medium/build $DIR/medium.iso $(ls /lib/modules | grep cloud-amd64 | sort -V | tail -n 1)`)
	r := &metalRack{machines: map[string]*emulatedMachine{"m1": newEmulatedMachine(w, 1, "virtio-blk-pci"),
		"m2": newEmulatedMachine(w, 2, "scsi-hd", "-device", "virtio-scsi-pci", "-bios", "/usr/share/ovmf/OVMF.fd")}}
	var machines, caFile string
	var permissions []string
	makers := []string{"hpe", "lenovo"}
	for i, name := range []string{"m1", "m2"} {
		bmc := testbmc.Start(t, testbmc.Profiles[makers[i]], r.machines[name], r.machines[name].mac)
		permissions = append(permissions, filepath.Join(name, "erase-"+bmc.UUID()))
		caFile = bmc.CAFile // all have the same certificate
		machines += fmt.Sprintf("%s = { url = %q, address = \"%s.%d/24\", disk_serial = %q }\n", name, bmc.URL, w.net,
			i+1, testbmc.DiskSerial)
	}
	conf := filepath.Join(dir, "agent.hcl")
	require.NoError(t, os.WriteFile(conf, fmt.Appendf(nil, `
		server { lease_ttl = "1m" }
		client {
			drivers = ["redfish"]
			hosts   = ["m1", "m2"]
			network { bridge_mappings = { lab = "uplink" } }
		}
		plugin "redfish" {
			path = "%[1]s/kilonova-driver-redfish"
			config {
				listen        = "%[2]s:4750"
				medium        = "%[1]s/medium.iso"
				username      = %[3]q
				password      = %[4]q
				ca_file       = %[5]q
				poll_interval = "1s"
				machines      = { %[6]s }
			}
		}`, dir, w.outside(), testbmc.Username, testbmc.Password, caFile, machines), 0o600))
	t.Cleanup(func() {
		if r.agent != nil {
			r.killDriver()
		}
	})
	r.agent = newDev(t, "-config", conf)
	for _, file := range permissions {
		file = filepath.Join(r.agent.dir, "drivers", "redfish", "machines", file)
		require.NoError(t, os.MkdirAll(filepath.Dir(file), 0o700))
		require.NoError(t, os.WriteFile(file, nil, 0o600))
	}
	r.stock = newStock(t, r.agent, "kilonova-admin")
	r.quick = true
	r.cloud = login(t, r.agent.url(), "admin", "kilonova", "admin")
	return r
}

func (r *metalRack) killDriver() (killed int) {
	pids := r.agent.childPIDs("kilonova-driver-redfish")
	for _, pid := range pids {
		_ = syscall.Kill(pid, syscall.SIGKILL)
	}
	return len(pids)
}

func (r *metalRack) openstack(line string, args ...string) string {
	r.t.Helper()
	return strings.TrimSpace(r.run(append(strings.Fields(line), args...)...))
}

// awaitWiped waits until both machines are available, and compares their disks with zeros.
func (r *metalRack) awaitWiped() {
	r.t.Helper()
	eventually(r.t, 10*time.Minute, "two available machines", func() error {
		nodes, err := r.cloud.sendAt("compute 2.35", "GET", r.cloud.compute.Endpoint+"os-baremetal-nodes", "")
		require.NotContains(r.t, string(nodes), "clean failed")
		if err == nil && bytes.Count(nodes, []byte(`"available"`)) != 2 {
			err = fmt.Errorf("%s", nodes)
		}
		return err
	})
	for _, m := range r.machines {
		out, err := exec.Command("cmp", "-n", fmt.Sprint(testbmc.DiskGiB<<30), m.disk, "/dev/zero").CombinedOutput()
		require.NoError(r.t, err, "%s", out)
	}
}

func (r *metalRack) awaitConsole(machine, text string) {
	r.t.Helper()
	eventually(r.t, 10*time.Minute, text+" on "+machine, func() error {
		if console := r.machines[machine].console.String(); !strings.Contains(console, text) {
			return fmt.Errorf("%s", tail(console, 5))
		}
		return nil
	})
}

func TestBareMetal(t *testing.T) {
	t.Parallel()
	w, dir := newWire(t), t.TempDir()
	r := newMetalRack(t, w, dir)
	shellLines(t, dir, `ssh-keygen -q -t ed25519 -N '' -f $DIR/key
		qemu-img convert -O raw $GUEST $DIR/gpt
		table=$(sfdisk --dump $DIR/gpt | grep -o 'start=.*size= *[0-9]*')
		truncate -s +1M $DIR/gpt
		printf 'label: gpt\n%s\n' "$table" | sfdisk -q $DIR/gpt`)
	userData := filepath.Join(dir, "user-data")
	require.NoError(t, os.WriteFile(userData, []byte(staticNetwork), 0o600))
	r.openstack("image create --disk-format qcow2 m1 --file", guestImage(t))
	r.openstack("image create --disk-format raw m2 --file", dir+"/gpt")
	r.openstack("image create --disk-format raw no-disk --file", userData)
	r.openstack("keypair create mine --public-key", dir+"/key.pub")
	r.openstack("flavor create --ram 128 --disk 1 --property trait:CUSTOM_BARE_METAL=required metal")
	r.openstack("network create --disable-port-security --provider-network-type flat " +
		"--provider-physical-network lab lab")
	r.openstack(fmt.Sprintf("subnet create --network lab --no-dhcp --subnet-range %[1]s.0/24 "+
		"--allocation-pool start=%[1]s.100,end=%[1]s.200 lab", w.net))
	own := r.openstack("port create --network lab -f value -c mac_address m1")
	r.openstack("port create --network lab m2")
	r.awaitWiped()

	for name := range r.machines {
		r.openstack(fmt.Sprintf("server create --flavor metal --key-name mine --image %[1]s --port %[1]s "+
			"--availability-zone nova:%[1]s %[1]s --user-data", name), userData)
	}
	r.awaitConsole("m1", "KILONOVA-MEDIUM: deploy")
	require.Equal(t, 1, r.killDriver())
	r.agent.restart()
	r.agent.waitReady()
	for name, m := range r.machines {
		r.waitStatus(name, "ACTIVE", 10*time.Minute)
		r.awaitConsole(name, "KILONOVA-GUEST-READY")
		guest := &shell{t: t, key: dir + "/key", address: addressIn(r.stock, name, "lab")}
		require.Contains(t, guest.run("hostname"), name)
		require.Equal(t, m.mac, r.openstack("port show -f value -c mac_address", name))
	}
	r.openstack("server create --flavor metal --image m1 --network lab third")
	r.waitStatus("third", "ERROR", time.Minute)
	r.openstack("server stop m1")
	r.waitStatus("m1", "SHUTOFF", 2*time.Minute)

	r.openstack("server rebuild --image no-disk m1")
	r.machines["m2"].largeSectors.Store(true)
	r.openstack("server rebuild --image m2 m2")
	r.waitStatus("m1", "ERROR", 10*time.Minute)
	require.Contains(t, r.openstack("server show -f value -c fault m1"), "the image has no partition table")
	r.waitStatus("m2", "ERROR", 10*time.Minute)
	require.Contains(t, r.openstack("server show -f value -c fault m2"), "sectors of 4096 bytes, and the image of 512")

	r.openstack("server delete m1 m2 third") // --wait ends silently at the first server that is in ERROR
	r.awaitWiped()
	require.Regexp(t, `Only for project += \w+.*\nTo free it += .*/m1/erase-`, r.kilonova("host", "status", "m1"))
	require.Equal(t, own, r.openstack("port show -f value -c mac_address m1"))
	log, err := os.ReadFile(filepath.Join(r.agent.dir, "client", "plugins", "redfish.log"))
	require.NoError(t, err)
	require.NotContains(t, string(log)+r.agent.out.String(), testbmc.Password)
}
