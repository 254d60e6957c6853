//go:build e2e

package e2e

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/drivers/hyperv/simulator"
	"github.com/kilonova-cloud/kilonova/drivers/hyperv/wmi"
	"github.com/kilonova-cloud/kilonova/internal/testport"
	"github.com/kilonova-cloud/kilonova/server/external/cinder/cindertest"
)

const (
	// awkwardText must stay text in WQL, CIM-XML and paths.
	awkwardText  = `it's "a" <b> & c:\d\`
	hyperVSwitch = `Bob's "external" <switch> & \ more`
)

// hyperVFleet has two simulated Hyper-V hosts, client-1 and client-2, and a host with the fake driver.
type hyperVFleet struct {
	*fleet
	admin *stock
	hosts map[string]*simulator.Client // by the name of the client
}

// startHyperV starts the cluster with the network lab, the image windows and the flavor small.
// server has more lines for each server block.
func startHyperV(t *testing.T, simulatorProgram, server string) *hyperVFleet {
	t.Helper()
	f := &hyperVFleet{hosts: map[string]*simulator.Client{}}
	addresses := []string{testport.Reserve(t), testport.Reserve(t)}
	for i, address := range addresses {
		cmd, out := exec.Command(simulatorProgram, "host", "-listen", address, "-name", fmt.Sprint("HV", i),
			"-peer", fmt.Sprintf("HV%d=%s", 1-i, addresses[1-i]), "-switch", hyperVSwitch, "-any-storage"), &output{}
		cmd.Stdout, cmd.Stderr = out, out
		require.NoError(t, cmd.Start())
		t.Cleanup(func() {
			_ = cmd.Process.Signal(syscall.SIGTERM)
			if _ = cmd.Wait(); t.Failed() {
				t.Logf("---- output of simulator %d\n%s", i, tail(out.String(), 30))
			}
		})
		f.hosts[fmt.Sprint("client-", i+1)] = simulator.Dial(address)
	}
	f.fleet = fleetSpec{clients: 3, lease: time.Minute, server: steadyLeader + server,
		clientBlock: func(i int) string {
			if i > len(addresses) {
				return "drivers = [\"fake\"]\n network { bridge_mappings = { lab = \"br0\" } }\n"
			}
			return fmt.Sprintf("drivers = [\"hyperv\"]\n network { bridge_mappings = { lab = %q, typo = \"Extrenal\" } }\n",
				hyperVSwitch)
		},
		clientFile: func(i int) string {
			if i > len(addresses) {
				return ""
			}
			return fmt.Sprintf("plugin \"hyperv\" {\n path = %q\n args = [\"driver\", %q]\n}\n", simulatorProgram,
				addresses[i-1])
		}}.start(t)
	f.admin = &stock{t: t, quick: true, env: append(os.Environ(), f.adminCommand(f.servers[0]).Env...)}
	f.admin.env = append(f.admin.env, "OS_COMPUTE_API_VERSION=2.90", "PYTHONWARNINGS=ignore")

	disk := filepath.Join(t.TempDir(), "disk.qcow2")
	require.NoError(t, exec.Command("qemu-img", "create", "-f", "qcow2", disk, "64M").Run())
	f.openstack("image create --disk-format qcow2 --property hypervisor_type=hyperv windows --file", disk)
	f.openstack("flavor create --ram 128 --disk 1 small")
	f.openstack("network create --provider-network-type vlan --provider-physical-network lab --provider-segment 7 lab")
	f.openstack("subnet create --network lab --subnet-range 192.0.2.0/24 --dns-nameserver 192.0.2.153 lab")
	return f
}

// openstack runs the stock client with the words of a line, and then the other arguments.
func (f *hyperVFleet) openstack(line string, args ...string) string {
	f.t.Helper()
	return strings.TrimSpace(f.admin.run(append(strings.Fields(line), args...)...))
}

// hyperVInstance is an instance in the Compute API.
type hyperVInstance struct {
	ID, Name, Status string
	Host             string `json:"OS-EXT-SRV-ATTR:host"`
	Task             string `json:"OS-EXT-STS:task_state"`
	Metadata         map[string]string
}

// await waits until an instance has a status and no task.
func (f *hyperVFleet) await(id, status string) hyperVInstance {
	f.t.Helper()
	var answer struct{ Server hyperVInstance }
	eventually(f.t, time.Minute, "the instance is "+status, func() error {
		raw, err := f.cloud.send(http.MethodGet, f.cloud.compute.Endpoint+"servers/"+id, "")
		answer.Server = hyperVInstance{}
		if err = cmp.Or(err, json.Unmarshal(raw, &answer)); err == nil && answer.Server.Status != status {
			require.NotEqual(f.t, "ERROR", answer.Server.Status, string(raw))
		}
		if err == nil && (answer.Server.Status != status || answer.Server.Task != "") {
			err = fmt.Errorf("it is %+v", answer.Server)
		}
		return err
	})
	return answer.Server
}

// do runs a command of the stock client for an instance, and waits for its result.
func (f *hyperVFleet) do(line, id, status string) hyperVInstance {
	f.t.Helper()
	f.openstack(line, id)
	ins := f.await(id, status)
	var actions struct {
		InstanceActions []struct{ Action, Message string }
	}
	require.NoError(f.t, f.cloud.get(f.cloud.compute.Endpoint+"servers/"+id+"/os-instance-actions", &actions))
	require.Empty(f.t, actions.InstanceActions[0].Message, line)
	return ins
}

// values returns a property of all objects of a class on a host, as text.
func (f *hyperVFleet) values(host, class, property string) (all []string) {
	f.t.Helper()
	objects, err := f.hosts[host].Query(f.t.Context(), wmi.Virtualization, "SELECT * FROM "+class)
	require.NoError(f.t, err)
	for _, o := range objects {
		all = append(all, fmt.Sprint(o.Values[property]))
	}
	return all
}

// awaitACL waits until a host has an ACL for a local port, or has none.
func (f *hyperVFleet) awaitACL(host, port string, want bool) {
	f.t.Helper()
	eventually(f.t, time.Minute, fmt.Sprintf("ACL for port %s on %s: %t", port, host, want), func() error {
		ports := f.values(host, "Msvm_EthernetSwitchPortExtendedAclSettingData", "LocalPort")
		if slices.Contains(ports, port) != want {
			return fmt.Errorf("the ACLs have the ports %v", ports)
		}
		return nil
	})
}

// cli runs Kilonova's own command line, and returns its output even if it fails.
func (f *hyperVFleet) cli(args ...string) string {
	out, _ := f.adminCommand(f.servers[0], args...).CombinedOutput()
	return string(out)
}

// awaitEmpty waits until the hosts have no virtual machines and no iSCSI sessions.
func (f *hyperVFleet) awaitEmpty() {
	f.t.Helper()
	for name, host := range f.hosts {
		eventually(f.t, time.Minute, "nothing is left on "+name, func() error {
			vms, err := host.VMs(f.t.Context())
			if sessions, _ := host.Sessions(f.t.Context()); len(vms)+len(sessions) > 0 {
				return fmt.Errorf("it has %v %v", vms, sessions)
			}
			return err
		})
		violations, err := host.Violations(f.t.Context())
		require.NoError(f.t, err)
		require.Empty(f.t, violations)
	}
}

func TestHyperV(t *testing.T) {
	t.Parallel()
	program := filepath.Join(t.TempDir(), "hyperv-simulator")
	const source = "../drivers/hyperv/simulator/hyperv-simulator"
	out, err := exec.Command("go", "build", "-o", program, source).CombinedOutput()
	require.NoError(t, err, string(out))
	t.Run("selftest", func(t *testing.T) {
		t.Parallel()
		testHyperVSelftest(t, program)
	})
	t.Run("life", func(t *testing.T) {
		t.Parallel()
		f := startHyperV(t, program, "")
		id := f.create()
		f.refuseWhatHostsLack(id)
		f.refuseWhatTheGuestCannot(id)
		f.live(id)
		f.openstack("server delete", id)
		f.awaitEmpty()
	})
	t.Run("volumes", func(t *testing.T) {
		t.Parallel()
		testHyperVVolumes(t, program)
	})
}

// create makes an instance, and checks what its host has got.
func (f *hyperVFleet) create() string {
	t := f.t
	f.openstack("security group create web")
	id := f.openstack("server create -f value -c id --image windows --flavor small --network lab --security-group web",
		"--property", "note="+awkwardText, awkwardText)
	ins := f.await(id, "ACTIVE")
	require.Contains(t, f.hosts, ins.Host)
	require.Equal(t, []string{awkwardText, awkwardText}, []string{ins.Name, ins.Metadata["note"]})
	require.Contains(t, f.values(ins.Host, "Msvm_VirtualSystemSettingData", "Notes"), "["+awkwardText+"]")
	require.Contains(t, f.values(ins.Host, "Msvm_EthernetSwitchPortVlanSettingData", "AccessVlanId"), "7")
	require.Equal(t, "ACTIVE", f.openstack("port list -f value -c Status --server", id))

	host := f.clients[slices.IndexFunc(f.clients, func(a *agent) bool { return a.name == ins.Host })]
	converted, _ := filepath.Glob(filepath.Join(host.dir, "client", "images", "*.vhdx"))
	require.Len(t, converted, 1)
	drive, err := os.ReadFile(filepath.Join(host.dir, "client", "config-drives", id))
	require.NoError(t, err)
	require.True(t, bytes.Contains(drive, []byte(`"ip_address":"192.0.2.`)), "the config drive has the address")
	require.Equal(t, "True", f.openstack("server show -f value -c config_drive", id))
	require.Equal(t, id, f.openstack("server list -f value -c ID --config-drive"))

	rule := f.openstack("security group rule create -f value -c id --protocol tcp --dst-port 3389 web")
	f.awaitACL(ins.Host, "3389", true)
	host.kill()
	f.openstack("security group rule delete", rule)
	host.start()
	f.awaitACL(ins.Host, "3389", false)
	f.openstack("security group rule create --protocol tcp --dst-port 443 --remote-group web web")
	f.awaitACL(ins.Host, "443", true)

	require.Equal(t, "hyperv", f.openstack("server show --diagnostics -f value -c driver", id))
	require.Regexp(t, `xfreerdp /v:HV\d:2179 /vmconnect:\S{36} `, f.cli("instance", "console", "-rdp", id))
	_, err = f.admin.try("console", "url", "show", "--novnc", id)
	require.ErrorContains(t, err, "Unavailable console type novnc")
	return id
}

func (f *hyperVFleet) refuseWhatHostsLack(id string) {
	const noVXLAN, noVolumes = "flat and VLAN networks, not VXLAN", "only volumes of an external Block Storage service"
	require.Contains(f.t, f.cli("host", "status", "client-1"), `"Extrenal" of bridge_mappings is no virtual switch`)
	f.openstack("network create overlay")
	f.openstack("subnet create --network overlay --subnet-range 10.0.0.0/24 overlay")
	f.openstack("volume create --size 1 ours")
	for why, options := range map[string]string{noVXLAN: "--network overlay",
		noVolumes: "--network lab --boot-from-volume 1"} {
		refused := f.openstack("server create -f value -c id --image windows --flavor small " + options + " refused")
		f.await(refused, "ERROR")
		require.Contains(f.t, f.cli("instance", "status", refused), why)
	}
	_, err := f.admin.try("server", "add", "network", id, "overlay")
	require.ErrorContains(f.t, err, noVXLAN)
	_, err = f.admin.try("server", "add", "volume", id, "ours")
	require.ErrorContains(f.t, err, noVolumes)
}

// refuseWhatTheGuestCannot wants each request refused without an action.
func (f *hyperVFleet) refuseWhatTheGuestCannot(id string) {
	t := f.t
	disk := filepath.Join(t.TempDir(), "disk")
	require.NoError(t, os.WriteFile(disk, make([]byte, 512), 0o600))
	f.openstack("image create --property hw_firmware_type=uefi --property hw_disk_bus=ide unfit --file", disk)
	f.openstack("flavor create --ram 128 --disk 1 --property quota:cpu_quota=5000 unfit")
	for _, test := range [][2]string{
		{"server add network ID lab", "only while it is off"},
		{"server remove network ID lab", "only while it is off"},
		{"server rebuild --image unfit ID", "generation 2 has no IDE"},
		{"server rescue --image unfit ID", "needs a virtual machine of generation 2"},
		{"server resize --flavor unfit ID", "cannot provide quota:cpu_quota"},
	} {
		_, err := f.admin.try(strings.Fields(strings.Replace(test[0], "ID", id, 1))...)
		require.ErrorContains(t, err, test[1])
	}
	require.Equal(t, "create", f.openstack("server event list -f value -c Action", id))

	f.do("server stop", id, "SHUTOFF")
	f.openstack("port create --network lab second")
	f.openstack("server add port", id, "second")
	f.openstack("server remove port", id, "second")
	eventually(t, time.Minute, "the port is free", func() error {
		device := f.openstack("port show -f value -c device_id second")
		if device != "" {
			return fmt.Errorf("it belongs to %s", device)
		}
		return nil
	})
	f.do("server start", id, "ACTIVE")
}

// live takes an instance through its life.
func (f *hyperVFleet) live(id string) {
	t := f.t
	for _, step := range [][2]string{{"stop", "SHUTOFF"}, {"start", "ACTIVE"}, {"reboot", "ACTIVE"},
		{"reboot --hard", "ACTIVE"}, {"pause", "PAUSED"}, {"unpause", "ACTIVE"}, {"suspend", "SUSPENDED"},
		{"resume", "ACTIVE"}, {"rescue", "RESCUE"}, {"unrescue", "ACTIVE"}} {
		f.do("server "+step[0], id, step[1])
	}
	require.Contains(t, f.openstack("console log show", id), "guest login:")

	f.do("server image create --name copy", id, "ACTIVE")
	require.Equal(t, []string{"vhdx", "active", fmt.Sprint(1 << 30)},
		strings.Fields(f.openstack("image show -f value -c disk_format -c status -c virtual_size copy")))
	host := f.do("server rebuild --image copy", id, "ACTIVE").Host

	f.openstack("flavor create --ram 256 --disk 2 large")
	for _, move := range []struct{ begin, end string }{
		{"server migrate --live-migration", ""},
		{"server resize --flavor large", "server resize confirm"},
		{"server migrate", "server migration confirm"},
		{"server migrate --live-migration", ""},
	} {
		if move.end != "" {
			f.do(move.begin, id, "VERIFY_RESIZE")
		}
		next := f.do(cmp.Or(move.end, move.begin), id, "ACTIVE").Host
		require.Contains(t, f.hosts, next, move.begin)
		require.NotEqual(t, host, next, move.begin)
		f.awaitACL(next, "443", true)
		f.awaitACL(host, "443", false)
		host = next
	}
	f.do("server migrate", id, "VERIFY_RESIZE")
	require.Equal(t, host, f.do("server migration revert", id, "ACTIVE").Host)
	f.openstack("security group rule create --protocol tcp --dst-port 80 web")
	f.awaitACL(host, "80", true)

	f.do("server shelve", id, "SHELVED_OFFLOADED")
	f.awaitEmpty()
	f.awaitACL(f.do("server unshelve", id, "ACTIVE").Host, "443", true)
	require.Equal(t, "ACTIVE", f.openstack("port list -f value -c Status --server", id))
}

// testHyperVVolumes attaches volumes of a simulated Cinder, and moves them with their guest.
func testHyperVVolumes(t *testing.T, simulatorProgram string) {
	cinder := cindertest.New(t)
	var projects sync.Map // by token; the simulated Cinder takes a project for its token
	front := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if project, ok := projects.Load(r.Header.Get("X-Auth-Token")); ok {
			r.Header.Set("X-Auth-Token", project.(string))
		}
		r.URL.Path = strings.TrimPrefix(r.URL.Path, "/volume/v3")
		cinder.ServeHTTP(w, r)
	}))
	t.Cleanup(front.Close)
	secret := filepath.Join(t.TempDir(), "password")
	require.NoError(t, os.WriteFile(secret, []byte(servicePassword), 0o600))
	f := startHyperV(t, simulatorProgram, fmt.Sprintf("volume {\n mode = \"cinder\"\n endpoint = %q\n auth_url = %q\n "+
		"username = \"kilonova\"\n password_file = %q\n project = \"service\"\n}\n", front.URL+"/volume/v3",
		front.URL+"/v3", secret))
	project := f.openstack("project show -f value -c id admin")
	projects.Store(f.cloud.provider.Token(), project)
	id := f.openstack("server create -f value -c id --image windows --flavor small --network lab vm")
	host := f.await(id, "ACTIVE").Host

	const chapSecret, smbPassword = "a-chap-secret-1", "an-smb-secret"
	attachments := f.cloud.compute.Endpoint + "servers/" + id + "/os-volume_attachments"
	attach := func(protocol string, info map[string]any) string {
		volume := cinder.Add(cindertest.Volume{Project: project, Protocol: protocol, Info: info})
		_, err := f.cloud.send(http.MethodPost, attachments, `{"volumeAttachment": {"volumeId": "`+volume+`"}}`)
		require.NoError(t, err)
		return volume
	}
	awaitCinder := func(want ...string) {
		t.Helper()
		eventually(t, time.Minute, fmt.Sprint("Cinder has ", want), func() error {
			if got := cinder.Summary(); !slices.Equal(want, got) {
				return fmt.Errorf("it has %q: %s", got, f.cli("instance", "status", id))
			}
			return nil
		})
	}
	lun := attach("iscsi", map[string]any{"auth_password": chapSecret, "qos_specs": nil})
	file := attach("smbfs", map[string]any{"export": "//files/volumes", "name": "volume-1.vhdx", "format": "vhdx",
		"options": "-o username=anna,password=" + smbPassword})
	awaitCinder("in-use @"+host, "in-use @"+host)
	cinder.Change(lun, func(v *cindertest.Volume) {
		require.Contains(t, v.Connector.Initiator, "com.microsoft")
		require.Equal(t, "win32", v.Connector.OSType)
	})
	for why, v := range map[string]cindertest.Volume{
		"which the driver hyperv cannot attach": {Protocol: "rbd", Info: map[string]any{"name": "pool/image"}},
		"read-only": {Protocol: "iscsi",
			Info: map[string]any{"access_mode": "ro", "qos_specs": nil}},
	} {
		v.Project = project
		_, err := f.cloud.send(http.MethodPost, attachments, `{"volumeAttachment": {"volumeId": "`+cinder.Add(v)+`"}}`)
		require.ErrorContains(t, err, "400")
		require.ErrorContains(t, err, why)
	}

	f.do("server reboot --hard", id, "ACTIVE")
	next := f.do("server migrate --live-migration", id, "ACTIVE").Host
	require.NotEqual(t, host, next)
	awaitCinder("available", "available", "in-use @"+next, "in-use @"+next)
	sessions, err := f.hosts[next].Sessions(t.Context())
	require.NoError(t, err)
	require.Equal(t, []string{"iqn.2010-10.org.openstack:" + lun}, sessions)
	require.Contains(t, f.values(next, "Msvm_StorageAllocationSettingData", "HostResource"),
		`[\\files\volumes\volume-1.vhdx]`)

	_, err = f.cloud.send(http.MethodDelete, attachments+"/"+file, "")
	require.NoError(t, err)
	awaitCinder("available", "available", "available", "in-use @"+next)
	for _, a := range append(f.servers, f.clients...) {
		found, _ := exec.Command("grep", "-rl", "-e", chapSecret, "-e", smbPassword, a.dir).Output()
		require.Empty(t, string(found), "files with a secret")
		require.NotRegexp(t, chapSecret+"|"+smbPassword, a.out.String())
	}
	f.openstack("server delete", id)
	f.awaitEmpty()
	awaitCinder("available", "available", "available", "available")
}
