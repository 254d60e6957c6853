//go:build e2e

package e2e

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"
	"unsafe"

	"github.com/stretchr/testify/require"
)

// TestVolumesEndUpOnTheirGuestsHost has ten fake hosts. TestVolumeWaitsForAGuestThatKeepsMoving has live migrations,
// after which volumes wait too long for this test.
func TestVolumesEndUpOnTheirGuestsHost(t *testing.T) {
	t.Parallel()
	s := newStock(t, newDev(t, "-driver", "fake", "-hosts", "10"), "kilonova-admin")
	run := func(format string, args ...any) string {
		return strings.TrimSpace(s.kilonova(strings.Fields(fmt.Sprintf(format, args...))...))
	}
	s.run("quota", "set", "--volumes", "100", "admin")
	run("image create -disk-format raw disk testdata/systemctl")
	run("volume create -size 1 -image disk origin")
	run("volume snapshot create origin moment")
	const boot = "instance run -flavor m1.tiny -network private "
	for i := range 5 {
		run(boot+"-image disk -root-volume 1 new%d", i)
		run("volume create -size 1 -type direct data%d", i)
		run("volume attach data%d new%[1]d", i)
		run("volume create -snapshot moment root%d", i)
		run(boot+"-volume root%d old%[1]d", i)
	}
	ids := strings.Fields(s.kilonova("volume", "list", "-t", "{{range .}}{{if .attachments}}{{.id}} {{end}}{{end}}"))
	require.Len(t, ids, 15)
	for _, id := range ids {
		eventually(t, time.Minute, "volume "+id+" is local", func() error {
			path := run("volume status -t {{.path.kind}}:{{.path.reason}} %s", id)
			if !strings.HasPrefix(path, "local") {
				return fmt.Errorf("its path is %s", path)
			}
			return nil
		})
	}
	require.Regexp(t, `Path\W+local: its store has no files to lend`, run("volume status data0"))
	require.Regexp(t, `Path\W+local: its type lacks kilonova:direct`, run("volume status root0"))

	id := run("volume status -t {{.id}} data0")
	s.run("volume", "create", "--size", "1", "--hint", "different_host="+id, "mirror")
	run("instance migrate -live new0")
	require.Contains(t, run("volume status data0"), "a hint or an administrator has placed it")
}

// numbering is a guest that writes numbered blocks to a device, past its cache and without a flush.
type numbering struct {
	*volumeSite
	device string
}

func (n numbering) begin() {
	n.shell.run(`cat >/tmp/number <<'END'
i=0
while printf '%-4095s\n' "block $i" | dd of=$1 bs=4096 seek=$i iflag=fullblock oflag=direct status=none; do
	echo $((i += 1)) >/tmp/blocks.new && mv /tmp/blocks.new /tmp/blocks
	sleep 0.05
done
END
setsid sh /tmp/number ` + n.device + ` >/dev/null 2>&1 </dev/null &`)
}

// requireAll waits for further writes, and reads all blocks so far. It returns their number.
func (n numbering) requireAll() int {
	n.t.Helper()
	blocks := n.counted("blocks")
	n.requireBlocks(blocks)
	return blocks
}

func (n numbering) requireBlocks(blocks int) {
	n.t.Helper()
	right := n.shell.run(fmt.Sprintf(`dd if=%s bs=4096 count=%d iflag=direct status=none | `+
		`awk '$1 == "block" && $2 == NR - 1 { n++ } END { print n }'`, n.device, blocks))
	require.Equal(n.t, strconv.Itoa(blocks), right, "blocks were lost")
}

func (r *volumeSite) awaitPath(name, kind string) {
	r.t.Helper()
	r.awaitCLI(kind, `{{.path.kind}}{{if eq .path.kind "direct"}}{{.path.reason}}{{else if ne .path.kind "`+kind+
		`"}} {{.path}}{{end}}`, "volume", "status", name)
}

// awaitChangeOfPath returns at a random moment while the guest on a host is paused for a change of a path, or soon
// after. With resumed it first waits for the end of a change.
func (r *volumeSite) awaitChangeOfPath(host *agent, random *rand.Rand, resumed bool) {
	paused := func() bool {
		marks, _ := filepath.Glob(filepath.Join(host.virt.instances, "*", "borrowing"))
		return len(marks) > 0
	}
	states := []bool{true}
	if resumed {
		states = []bool{true, false, true}
	}
	deadline := time.Now().Add(2 * time.Minute)
	for _, want := range states {
		for ; paused() != want; time.Sleep(time.Millisecond) {
			require.True(r.t, time.Now().Before(deadline), "the path has not changed")
		}
	}
	time.Sleep(time.Duration(random.Int64N(int64(300 * time.Millisecond)))) // so that any step is hit
}

// TestLentVolumeLosesNoWrite swaps the path of a volume 24 times under a guest that writes, or with -long 500 times.
// Half of the swaps are hit by a kill. The driver's TestLentVolumes and the store's TestLoanSurvivesACrashAtEveryStep
// interrupt each step in turn.
func TestLentVolumeLosesNoWrite(t *testing.T) {
	t.Parallel()
	store, passphrase := t.TempDir(), filepath.Join(t.TempDir(), "passphrase")
	require.NoError(t, os.WriteFile(passphrase, []byte("a passphrase\n"), 0o600))
	r := newVolumeSite(t, func(f *site) {
		f.servers[0].configure(fmt.Sprintf("server {\n backup {\n target \"filer\" {\n dir = %q\n"+
			"passphrase_file = %q\n}\n}\n}", store, passphrase))
	})
	r.s.run("volume", "type", "create", "--property", "kilonova:direct=<is> True", "direct")
	r.boot("--image guest")
	own, _ := r.hosts()
	boot := r.bootID()
	r.os("volume service set --disable " + own.name + "@local cinder-volume")
	r.create("data", "--size 1 --type direct")
	guest := numbering{r, r.attach("data")}
	guest.begin()
	r.awaitPath("data", "remote")
	guest.requireAll()
	r.os("volume service set --enable " + own.name + "@local cinder-volume")
	r.awaitPath("data", "direct")
	guest.requireAll()

	snapshots, random := 12, rand.New(rand.NewPCG(1, 1))
	if *long {
		snapshots = 250
	}
	kills := []func(){own.restart, own.killPlugins, own.virt.restart}
	var kept []string
	for i := range snapshots { // each takes the files back, and is followed by a loan
		kept = append(kept, fmt.Sprint("moment-", i))
		r.line("volume snapshot create -detach data " + kept[len(kept)-1])
		r.awaitChangeOfPath(own, random, i%2 == 1)
		kills[i%len(kills)]()
		r.await("snapshot "+kept[len(kept)-1], "status", "available")
		if len(kept) == 4 {
			r.line("volume snapshot delete " + strings.Join(kept, " "))
			kept = nil
			guest.requireAll()
		}
		r.awaitPath("data", "direct")
	}
	require.Equal(t, "ACTIVE", r.s.server(residentName).Status)

	r.line("volume extend -size 2 data")
	r.shell.run(fmt.Sprintf("test $(blockdev --getsize64 %s) = %d", guest.device, 2<<30))
	r.awaitPath("data", "direct")
	saved := guest.requireAll()
	backup := r.line("backup create -t {{.id}} " + residentName)
	for _, kind := range []string{"remote", "direct"} {
		r.do("migrate --live-migration", "ACTIVE")
		r.awaitPath("data", kind)
		guest.requireAll()
	}
	r.do("suspend", "SUSPENDED")
	r.do("resume", "ACTIVE")
	r.awaitPath("data", "direct")
	require.Equal(t, boot, r.bootID(), "the guest was restarted")

	blocks := guest.requireAll()
	r.do("reboot --hard", "ACTIVE")
	r.bootID()
	r.awaitPath("data", "direct")
	guest.requireBlocks(blocks)
	r.do("migrate", "VERIFY_RESIZE")
	r.do("resize revert", "ACTIVE")
	r.bootID()
	r.awaitPath("data", "direct")
	guest.requireBlocks(blocks)
	r.line("instance stop " + residentName)
	r.line("backup restore -in-place " + backup)
	r.line("instance start " + residentName)
	r.bootID()
	guest.requireBlocks(saved)
	r.awaitPath("data", "direct")
	r.detach("data")
	r.os("volume delete --purge data")
	r.requireNothingLeft()
	requireAIOFor200Guests(t)
}

// requireAIOFor200Guests takes what they would on a machine where an agent has started: a context of QEMU's size for
// the main loop and the I/O thread of each guest and of its volume's daemon. The kernel's default allows 64.
func requireAIOFor200Guests(t *testing.T) {
	contexts := make([]uintptr, 200*4)
	var ending sync.WaitGroup // each end takes some milliseconds
	defer ending.Wait()
	for i := range contexts {
		_, _, errno := syscall.Syscall(syscall.SYS_IO_SETUP, 1024, uintptr(unsafe.Pointer(&contexts[i])), 0)
		require.Zero(t, errno, "context %d", i)
		defer ending.Go(func() { _, _, _ = syscall.Syscall(syscall.SYS_IO_DESTROY, contexts[i], 0, 0) })
	}
}
