//go:build e2e

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/termtext"
)

// libvirtd is the libvirtd of a simulated host.
type libvirtd struct {
	t         *testing.T
	space     string
	dir       string
	socket    string
	instances string // the driver's instances_dir
}

// startLibvirtd starts a libvirtd that accepts migrations at address. The test fails without root or
// the packages: skipping it would hide that no test has booted a guest.
func (w *wire) startLibvirtd(space, address string) *libvirtd {
	w.t.Helper()
	l := &libvirtd{t: w.t, space: space, dir: shortDir(w.t), instances: shortDir(w.t)}
	l.script("certify", w.ca, l.dir, address)
	w.t.Cleanup(func() { l.script("stop", "--guests", l.dir) })
	l.start()
	return l
}

func (l *libvirtd) script(name string, args ...string) string {
	l.t.Helper()
	args = append([]string{"--net=/run/netns/" + l.space, "../scripts/libvirtd/" + name}, args...)
	out, err := exec.Command("nsenter", args...).CombinedOutput()
	require.NoError(l.t, err, "real guests need root, libvirt and QEMU (scripts/deps): %s", out)
	return string(out)
}

func (l *libvirtd) start() {
	l.t.Helper()
	l.socket = tail(strings.TrimSpace(l.script("start", l.dir)), 1)
}

// restart kills libvirtd and starts it again. The guests keep running.
func (l *libvirtd) restart() {
	l.t.Helper()
	text, err := os.ReadFile(filepath.Join(l.dir, "libvirtd.pid"))
	require.NoError(l.t, err)
	pid, err := strconv.Atoi(strings.TrimSpace(string(text)))
	require.NoError(l.t, err)
	require.NoError(l.t, syscall.Kill(pid, syscall.SIGKILL))
	l.script("stop", l.dir)
	l.start()
}

// powerCycle ends libvirtd and all guests, and starts libvirtd without any state of a running host.
func (l *libvirtd) powerCycle() {
	l.t.Helper()
	l.script("stop", "--guests", l.dir)
	require.NoError(l.t, os.RemoveAll(filepath.Join(l.dir, "run")))
	l.start()
}

func (l *libvirtd) virsh(args ...string) (string, error) {
	out, err := exec.Command("virsh", append([]string{"-q", "-c", "qemu+unix:///system?socket=" + l.socket},
		args...)...).CombinedOutput()
	if err != nil {
		err = fmt.Errorf("virsh %s: %w: %s", strings.Join(args, " "), err, out)
	}
	return strings.TrimSpace(string(out)), err
}

// logGuests logs the ends of the guests' consoles and of QEMU's logs, which also exist for deleted guests.
func (l *libvirtd) logGuests(host string) {
	const maxFiles, maxLines, maxBytes = 6, 60, 8 << 10
	for _, pattern := range []string{l.instances + "/*/console.log", l.dir + "/log/qemu/*.log"} {
		paths, _ := filepath.Glob(pattern)
		slices.SortFunc(paths, func(a, b string) int { return modified(b).Compare(modified(a)) })
		for _, path := range paths[:min(len(paths), maxFiles)] {
			text, err := os.ReadFile(path)
			if err != nil {
				text = []byte(err.Error())
			}
			end := string(text[max(0, len(text)-maxBytes):])
			l.t.Logf("---- %s of %s\n%s", path, host, termtext.Clean(tail(end, maxLines)))
		}
	}
}

// modified returns the time of a file's last change, or the zero time if it is gone.
func modified(path string) time.Time {
	info, err := os.Stat(path)
	if err != nil {
		return time.Time{}
	}
	return info.ModTime()
}

// holds returns an error unless the host has the guest of v, running, or with want false, has
// nothing of it.
func (l *libvirtd) holds(v serverView, want bool) error {
	list, err := l.virsh("list", "--all", "--name")
	if err != nil {
		return err
	}
	files, _ := filepath.Glob(filepath.Join(l.instances, "*"+v.ID+"*"))
	if !want {
		if strings.Contains(list, v.Domain) || len(files) > 0 {
			return fmt.Errorf("%s still has the domains %q and the files %v", l.space, list, files)
		}
		return nil
	}
	if state, err := l.virsh("domstate", v.Domain); err != nil || state != "running" || len(files) != 1 {
		return fmt.Errorf("%s has the guest in state %q (%v) with the files %v", l.space, state, err, files)
	}
	return nil
}
