//go:build linux

package nvme

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt/unit"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

const (
	uuidOfOne = "0a1b2c3d-0000-4000-8000-000000000001"
	uuidOfTwo = "0a1b2c3d-0000-4000-8000-000000000002"
	ctl       = "sys/class/nvme/nvme1/"
)

// machine has files for sysfs, and a target with two namespaces at 192.0.2.1. The tests of emulated hosts have
// a kernel.
type machine struct {
	*Initiator
	t        *testing.T
	connects int
	// What the target says of any namespace.
	uuids  string
	blocks int
}

func newMachine(t *testing.T) *machine {
	root := t.TempDir()
	m := &machine{t: t, uuids: uuidOfOne + uuidOfTwo, blocks: 2}
	m.Initiator = New(unit.Host{Links: root + "/links", Records: root + "/records", Root: root, Run: m.run})
	m.put(map[string]string{"usr/sbin/nvme": "", "etc/nvme/hostnqn": "nqn.host\n", "etc/nvme/hostid": "id\n"})
	return m
}

func (m *machine) put(files map[string]string) {
	for path, text := range files {
		require.NoError(m.t, os.MkdirAll(filepath.Dir(filepath.Join(m.Root, path)), 0o700))
		require.NoError(m.t, os.WriteFile(filepath.Join(m.Root, path), []byte(text), 0o600))
	}
}

func (m *machine) addController() {
	m.put(map[string]string{ctl + "state": "live\n", ctl + "transport": "tcp\n", ctl + "subsysnqn": "nqn.v\n",
		ctl + "hostnqn": "nqn.host\n", ctl + "address": "traddr=192.0.2.1,trsvcid=4420,src_addr=192.0.2.9\n",
		ctl + "nvme0c1n1": "", ctl + "nvme0c1n2": ""})
	// The number in the name of a device is not that of its namespace.
	for device, ids := range map[string][2]string{"nvme0n1": {"2", uuidOfTwo}, "nvme0n2": {"1", uuidOfOne}} {
		dir := "sys/block/" + device
		m.put(map[string]string{dir + "/nsid": ids[0], dir + "/uuid": ids[1], dir + "/size": "16",
			dir + "/queue/logical_block_size": "4096"})
	}
}

func (m *machine) run(_ context.Context, _ string, args ...string) ([]byte, error) {
	switch args[0] {
	case "connect":
		if !slices.Contains(args, "--traddr=192.0.2.1") {
			return nil, errors.New("no route")
		}
		m.connects++
		m.addController()
	case "ns-descs":
		return []byte(m.uuids), nil
	case "id-ns":
		return fmt.Appendf(nil, `{"nsze": %d}`, m.blocks), nil
	}
	return nil, nil
}

// connect returns the device of a volume, one of whose portals is down.
func (m *machine) connect(use string, v driver.NVMeVolume) (string, error) {
	v.Portals, v.NQN = []string{"192.0.2.2:4420", "192.0.2.1:4420"}, "nqn.v"
	lost, err := m.Connect(m.t.Context(), use, &driver.Volume{NVMe: &v})
	if err != nil {
		return "", err
	}
	require.Len(m.t, lost, 1)
	return m.Device(use)
}

// disconnect reports whether the controller was deleted.
func (m *machine) disconnect(use string) bool {
	require.NoError(m.t, m.Disconnect(m.t.Context(), use))
	return unit.Read(m.Root, ctl, "delete_controller") == "1"
}

func TestVolumesShareAController(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	for use, v := range map[string]driver.NVMeVolume{"nvme0n2": {NSID: 1}, "nvme0n1": {UUID: uuidOfTwo}} {
		device, err := m.connect(use, v)
		require.NoError(t, err)
		require.Equal(t, use, device)
	}
	require.Equal(t, 1, m.connects)
	require.NoError(t, m.Grow(t.Context(), "nvme0n1", 8192))
	require.ErrorContains(t, m.Grow(t.Context(), "nvme0n1", 8193), "has 8192 bytes, not 8193")
	require.False(t, m.disconnect("nvme0n2"))
	require.False(t, m.disconnect("nvme0n2"))
	require.True(t, m.disconnect("nvme0n1"))
	require.Empty(t, m.Uses(""))
}

func TestOperatorsControllerStays(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	m.addController()
	for _, use := range []string{"one", "two"} {
		_, err := m.connect(use, driver.NVMeVolume{NSID: 1})
		require.NoError(t, err)
	}
	require.False(t, m.disconnect("one"))
	require.False(t, m.disconnect("two"))
}

func TestConnectAwaitsAControllerThatResets(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	m.Wait = time.Minute
	m.addController()
	m.put(map[string]string{ctl + "state": "resetting\n"})
	done := make(chan error, 1)
	go func() {
		_, err := m.Connect(t.Context(), "use", &driver.Volume{
			NVMe: &driver.NVMeVolume{Portals: []string{"192.0.2.1:4420"}, NQN: "nqn.v", NSID: 1}})
		done <- err
	}()
	require.Eventually(t, func() bool { return unit.Read(m.Root, ctl, "rescan_controller") == "1" || len(done) > 0 },
		time.Minute, time.Millisecond)
	m.put(map[string]string{ctl + "state": "live\n"})
	require.NoError(t, <-done)
}

func TestNoLinkToAnotherNamespace(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	_, err := m.connect("use", driver.NVMeVolume{NGUID: uuidOfOne})
	require.ErrorContains(t, err, "shows this host no namespace with the nguid")
	m.uuids = uuidOfTwo
	_, err = m.connect("use", driver.NVMeVolume{UUID: uuidOfOne})
	require.ErrorContains(t, err, "has given the number of nvme0n2 to another namespace")
	m.blocks = 4
	_, err = m.connect("use", driver.NVMeVolume{UUID: uuidOfTwo})
	require.ErrorContains(t, err, "nvme0n1 has 8192 bytes, but its namespace has 16384")
	require.NoFileExists(t, filepath.Join(m.Links, "use"))

	m.blocks = 2
	require.NoError(t, m.Link("use", "nvme0n2"))
	device, err := m.connect("use", driver.NVMeVolume{UUID: uuidOfTwo})
	require.NoError(t, err)
	require.Equal(t, "nvme0n1", device, "an old link is replaced")
	require.True(t, m.disconnect("use"), "the failed attempts have made the controller")
}
