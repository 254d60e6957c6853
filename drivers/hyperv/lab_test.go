package hyperv

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"flag"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
	"uuid"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/kilonova-cloud/kilonova/drivers/hyperv/simulator"
	"github.com/kilonova-cloud/kilonova/drivers/hyperv/wmi"
	"github.com/kilonova-cloud/kilonova/internal/qemuimg"
	"github.com/kilonova-cloud/kilonova/internal/testtool"
	"github.com/kilonova-cloud/kilonova/internal/testwait"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

var long = flag.Bool("long", false, "inject faults at every call of the conformance suite, not at a sample")

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// awkward is text that must stay text in WQL, CIM-XML and paths.
const awkward = `it's "a" <b> & c\d %_[x]`

// lab is a simulated host with its directories. It fails its test if the driver has made a call that
// does not fit the schema.
type lab struct {
	t       testing.TB
	sim     *simulator.Host
	name    string
	dataDir string
	config  map[string]any
	storage *storageLab
	d       *Driver // see start
}

// storageLab is what the hosts of a test share.
type storageLab struct {
	dir   string
	hosts []*simulator.Host
	made  []func(*simulator.Host) // gives a host the volumes
	count atomic.Int32
	image *driver.Image
}

func newLab(t testing.TB, config simulator.Config) *lab {
	testtool.Need(t, "qemu-img")
	s := &storageLab{dir: t.TempDir()}
	s.image = s.newImage(t, "vhdx")
	return s.newHost(t, config)
}

func (s *storageLab) newHost(t testing.TB, config simulator.Config) *lab {
	dir, err := os.MkdirTemp("", "kn") // short: it has sockets
	require.NoError(t, err)
	config.Name, config.Switches = fmt.Sprintf("HV%d", len(s.hosts)+1), []string{awkward}
	l := &lab{t: t, sim: simulator.New(config), name: config.Name, dataDir: dir, storage: s,
		config: map[string]any{"instances_dir": filepath.Join(dir, awkward), "shutdown_retry": "20ms"}}
	for i, other := range s.hosts {
		l.sim.AddPeer(fmt.Sprintf("HV%d", i+1), other)
		other.AddPeer(config.Name, l.sim)
	}
	for _, give := range s.made {
		give(l.sim)
	}
	s.hosts = append(s.hosts, l.sim)
	t.Cleanup(func() {
		violations, watches := l.sim.Violations(), l.sim.Watches
		require.Eventually(t, func() bool { return watches() == 0 }, testwait.Timeout, time.Millisecond)
		l.sim.Stop()
		require.NoError(t, os.RemoveAll(dir))
		require.Empty(t, violations)
	})
	return l
}

// emptyDisks has a disk of 64 MiB in each format, because qemu-img takes most of a test's time.
var emptyDisks sync.Map

func (s *storageLab) newDisk(t testing.TB, format string) string {
	path := filepath.Join(s.dir, rand.Text()+"."+format)
	if content, found := emptyDisks.Load(format); found {
		require.NoError(t, os.WriteFile(path, content.([]byte), 0o600))
		return path
	}
	qemuImg(t, append([]string{"create", "-f", qemuFormats[format], path, "64M"}, qemuimg.Options[format]...)...)
	content, err := os.ReadFile(path)
	require.NoError(t, err)
	emptyDisks.Store(format, content)
	return path
}

func qemuImg(t testing.TB, args ...string) []byte {
	out, err := exec.Command("qemu-img", args...).CombinedOutput()
	require.NoError(t, err, "%s", out)
	return out
}

func (s *storageLab) newImage(t testing.TB, format string) *driver.Image {
	return &driver.Image{ID: uuid.NewV4().String(), Path: s.newDisk(t, format), Format: format, DiskFormat: format,
		SHA512: rand.Text(), VirtualSize: 64 << 20}
}

func (s *storageLab) give(f func(*simulator.Host)) {
	s.made = append(s.made, f)
	for _, h := range s.hosts {
		f(h)
	}
}

func (s *storageLab) lun(target string, lun int) driver.Volume {
	const portal, user, secret = "192.0.2.1:3260", "user", "secret-of-chap"
	iqn := "iqn.2010-10.org.openstack:" + target
	s.give(func(h *simulator.Host) { h.AddTarget(portal, iqn, user, secret, lun) })
	return driver.Volume{ID: uuid.NewV4().String(), BootIndex: -1,
		ISCSI: &driver.ISCSIVolume{Portals: []string{portal}, IQN: iqn, LUN: lun, User: user, Password: secret}}
}

func (s *storageLab) smb(t testing.TB) driver.Volume {
	const share, user, password = `\\files\cinder`, "cinder", "secret-of-smb"
	s.give(func(h *simulator.Host) { h.AddShare(share, s.dir, user, password) })
	return driver.Volume{ID: uuid.NewV4().String(), BootIndex: -1, SMB: &driver.SMBVolume{Share: share,
		File: filepath.Base(s.newDisk(t, "vhdx")), Format: "vhdx", User: user, Password: password}}
}

// volume returns volumes on iSCSI and on SMB in turn.
func (s *storageLab) volume(t testing.TB) driver.Volume {
	if n := int(s.count.Add(1)); n%3 != 0 {
		return s.lun(fmt.Sprint("target-", n/2), n)
	}
	return s.smb(t)
}

var anyIPv4 = netip.MustParsePrefix("0.0.0.0/0")

func newInterface(testing.TB) driver.Interface {
	var mac [3]byte
	_, _ = rand.Read(mac[:]) // never fails
	return driver.Interface{ID: uuid.NewV4().String(),
		MAC: fmt.Sprintf("fa:16:3e:%02x:%02x:%02x", mac[0], mac[1], mac[2]),
		SwitchPort: &driver.SwitchPortInterface{Switch: awkward, VLAN: 7, Filter: &driver.PortFilter{
			Addresses: []netip.Prefix{netip.MustParsePrefix("192.0.2.7/32"), netip.MustParsePrefix("fe80::7/128")},
			Rules:     []driver.FilterRule{{Remote: anyIPv4}, {Remote: netip.MustParsePrefix("::/0")}},
		}}}
}

// spec returns a guest with a root disk and a config drive.
func (l *lab) spec() *driver.InstanceSpec {
	drive := filepath.Join(l.storage.dir, rand.Text())
	require.NoError(l.t, os.WriteFile(drive, []byte("config drive"), 0o600))
	return &driver.InstanceSpec{
		InstanceRef: driver.InstanceRef{InstanceID: uuid.NewV4().String(), OperationID: uuid.NewV4().String(),
			Generation: 1},
		Name: awkward, VCPUs: 1, MemoryMiB: 128, RootGiB: 1, Image: l.storage.image, ConfigDrivePath: drive,
		PowerOn: true,
	}
}

func (l *lab) settings() []byte {
	raw, err := json.Marshal(l.config)
	require.NoError(l.t, err)
	return raw
}

// start replaces the lab's driver by a new one, as after a crash.
func (l *lab) start() *lab {
	if l.d != nil {
		require.NoError(l.t, l.d.Close())
	}
	d := NewWith(hclog.NewNullLogger(), l.sim, l.sim)
	l.t.Cleanup(func() { require.NoError(l.t, d.Close()) })
	require.NoError(l.t, d.Configure(l.ctx(), &driver.Configuration{Settings: l.settings(), DataDir: l.dataDir}))
	l.d = d
	return l
}

func (l *lab) ctx() context.Context {
	ctx, cancel := context.WithTimeout(l.t.Context(), testwait.Timeout)
	l.t.Cleanup(cancel)
	return ctx
}

func (l *lab) create(spec *driver.InstanceSpec) *driver.InstanceSpec {
	l.t.Helper()
	_, err := l.d.Create(l.ctx(), spec)
	require.NoError(l.t, err)
	return spec
}

// next returns the reference of a new operation.
func next(spec *driver.InstanceSpec) *driver.InstanceRef {
	return &driver.InstanceRef{InstanceID: spec.InstanceID, OperationID: uuid.NewV4().String(),
		Generation: spec.Generation}
}

func (l *lab) stop(spec *driver.InstanceSpec) {
	l.t.Helper()
	require.NoError(l.t, l.d.Stop(l.ctx(), &driver.StopRequest{InstanceRef: *next(spec)}))
}

func (l *lab) reboot(spec *driver.InstanceSpec) error {
	return l.d.Reboot(l.ctx(), &driver.RebootRequest{InstanceRef: *next(spec), Type: driver.RebootHard})
}

func (l *lab) update(spec *driver.InstanceSpec, nic driver.Interface) error {
	return l.d.UpdateInterface(l.ctx(), &driver.InterfaceRequest{InstanceRef: *next(spec), Interface: nic})
}

func (l *lab) destroy(spec *driver.InstanceSpec) {
	l.t.Helper()
	require.NoError(l.t, l.d.Destroy(l.ctx(), &driver.DestroyRequest{InstanceRef: *next(spec), DestroyDisks: true}))
}

// inject schedules a fault for the next n calls of a method.
func (l *lab) inject(n int, kind simulator.FaultKind, method string) {
	for range n {
		l.sim.Inject(simulator.Fault{Kind: kind, Method: method})
	}
}

// onVirtualTime runs a test in which the driver's pauses take no time.
func onVirtualTime(t *testing.T, test func(*testing.T, *lab)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) { test(t, newLab(t, simulator.Config{}).start()) })
}

func (l *lab) inspect(spec *driver.InstanceSpec) *driver.InstanceStatus {
	l.t.Helper()
	st, err := l.d.Inspect(l.ctx(), spec.InstanceID)
	require.NoError(l.t, err)
	return st
}

func (l *lab) guest(spec *driver.InstanceSpec) *guest {
	l.t.Helper()
	g, err := l.d.inspect(l.ctx(), spec.InstanceID)
	require.NoError(l.t, err)
	return g
}

// values returns what Hyper-V has of a class for a guest.
func (l *lab) values(spec *driver.InstanceSpec, class string) (all []wmi.Values) {
	l.t.Helper()
	found, err := devices[object](l.ctx(), l.guest(spec), class)
	require.NoError(l.t, err)
	for _, o := range found {
		all = append(all, o.Values)
	}
	return all
}

// requireEmpty wants no virtual machine, session or folder of a guest on the host.
func (l *lab) requireEmpty() {
	l.t.Helper()
	require.Empty(l.t, l.sim.VMs())
	require.Empty(l.t, l.sim.Sessions())
	entries, _ := os.ReadDir(l.config["instances_dir"].(string)) // a test that was skipped has none
	for _, e := range entries {
		require.Equal(l.t, "_base", e.Name())
	}
}
