//go:build e2e

package e2e

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testtool"
)

// TestVPN has clients outside reach a private address through Debian's OpenVPN in a real guest.
func TestVPN(t *testing.T) {
	t.Parallel()
	testtool.Need(t, "/usr/sbin/openvpn")
	build := exec.Command("../scripts/guest-image/build", "../build/vpn-image")
	build.Env = append(os.Environ(), "KILONOVA_GUEST_VPN=1")
	image, err := build.Output()
	require.NoError(t, err)
	checkVPN(t, strings.TrimSpace(string(image)), "--ram 128 --disk 1", "user_data exit=0", 5*time.Minute)
}

// TestCloudInitRunsVPN is TestVPN on Debian, where the script installs a unit of systemd.
func TestCloudInitRunsVPN(t *testing.T) {
	bootsDebian(t, 1)
	testtool.Need(t, "/usr/sbin/openvpn")
	checkVPN(t, debianImage(t), "--ram 512 --disk 3", "multi-user.target.wants/kilonova-vpn.service", 20*time.Minute)
}

// checkVPN runs the VPN on an image and a flavor. Its console must show the text installed within bootTime.
func checkVPN(t *testing.T, image, flavor, installed string, bootTime time.Duration) {
	f := newSite(t, 1, 2, func(f *site) {
		f.servers[0].configure("server {\n vpn {\n image = \"vpn\"\n flavor = \"vpn\"\n }\n}")
	})
	s := f.stock(f.servers[0])
	s.quick = true
	f.prepareGuests(s)
	s.run(strings.Fields("flavor create vpn " + flavor)...)
	s.run("image", "create", "--public", "--disk-format", "qcow2", "--file", image, "vpn")
	s.run("server", "create", "--image", "guest", "--flavor", "small", "--nic", "net-id=red,v4-fixed-ip=10.1.0.11",
		"db")
	bin, err := binary()
	require.NoError(t, err)
	cli := &awsTools{t: t, dir: t.TempDir(), env: s.env}

	// connect runs OpenVPN on a machine of its own, and returns a probe of the private address.
	connect := func(number int, command ...string) func() error {
		name, space := command[len(command)-1], f.wire.addHost(number)
		cli.write(name, []byte(cli.run(bin, command...)+"\n"))
		client, log := exec.Command("ip", "netns", "exec", space, "/usr/sbin/openvpn", "--config",
			filepath.Join(cli.dir, name), "--hand-window", "10", "--connect-retry", "1", "2"), &output{}
		client.Stdout, client.Stderr = log, log
		require.NoError(t, client.Start())
		t.Cleanup(func() {
			_ = client.Process.Kill()
			if _ = client.Wait(); t.Failed() {
				t.Log(tail(log.String(), 30))
			}
		})
		return func() error {
			out, err := exec.Command("ip", "netns", "exec", space, "busybox", "sh", "-c",
				"echo | busybox timeout 5 busybox nc 10.1.0.11 22").CombinedOutput()
			if !strings.HasPrefix(string(out), "SSH-2.0") {
				return fmt.Errorf("%s: %v", out, err)
			}
			return nil
		}
	}
	alice, bob := connect(20, "vpn", "create", "-network", "red", "alice"), connect(21, "vpn", "profile", "bob")
	waitConsole(s, "kilonova-vpn", bootTime, "the script has run", func(console string) bool {
		return strings.Contains(console, installed)
	})
	eventually(t, 3*time.Minute, "alice connects", alice)
	eventually(t, time.Minute, "bob connects", bob)

	for _, a := range f.clients {
		a.restart()
	}
	cli.run(bin, "ca", "revoke", "bob")
	eventually(t, 2*time.Minute, "only alice gets in", func() error {
		if bob() == nil {
			return errors.New("bob does")
		}
		return alice()
	})
	s.run("server", "reboot", "--wait", "kilonova-vpn")
	eventually(t, bootTime, "alice connects after a reboot", alice)
	require.Error(t, bob())

	cli.run(bin, "vpn", "delete")
	eventually(t, time.Minute, "the instance is gone", func() error {
		if list := s.run("server", "list", "-f", "value") + s.run("port", "list", "-f", "value") +
			s.run("floating", "ip", "list", "--long", "-f", "value"); strings.Contains(list, "kilonova-vpn") {
			return errors.New(list)
		}
		return nil
	})
}
