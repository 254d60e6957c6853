package program

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/client/health"
	"github.com/kilonova-cloud/kilonova/internal/testtool"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/guestdata"
	"github.com/kilonova-cloud/kilonova/nomadlike/guestdata/guesthttp"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// hostile must arrive as it is.
const hostile = "it's \"$(echo no)\" `x` \\n * Grüße\n\n"

// lab runs the real runner as a process of this machine, with its folders below dir, against a Service.
type lab struct {
	t       *testing.T
	dir     string
	user    string
	key     string
	source  guestdata.ProgramSource
	service atomic.Pointer[Service]
	program atomic.Pointer[guestdata.Program]
	result  atomic.Pointer[uint8]
	down    atomic.Bool
	outage  atomic.Pointer[http.HandlerFunc] // answers in place of the service
}

func (l *lab) RunnerToken(id structs.InstanceID) (string, error) {
	return "token-of-" + string(id), nil
}

func (l *lab) GuestProgram(context.Context, structs.InstanceID) (*guestdata.Program, error) {
	return l.program.Load(), nil
}

func (l *lab) SetGuestResult(_ context.Context, _ structs.InstanceID, code uint8) error {
	l.result.Store(&code)
	return nil
}

// newLab returns a guest whose only HTTP client is a program.
func newLab(t *testing.T, client string) *lab {
	t.Parallel()
	testtool.Slow(t)
	testtool.Need(t, client, "setsid", "pgrep")
	l := &lab{t: t, dir: t.TempDir(), user: strconv.Itoa(os.Getuid())}
	l.move()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if l.down.Load() {
			panic(http.ErrAbortHandler)
		}
		if outage := l.outage.Load(); outage != nil {
			outage.ServeHTTP(w, r)
			return
		}
		_ = guesthttp.Refuse(w, l.service.Load().Serve(w, r, "a"))
	}))
	t.Cleanup(server.Close)
	script := guestdata.RunnerScript
	for old, replacement := range map[string]string{"run=/run/kilonova-runner": "run=" + l.dir,
		"lib=/var/lib/kilonova-runner": "lib=" + l.path("lib"), "http://169.254.169.254": server.URL,
		"\tpoweroff\n": ": >$run/off\n", "have curl": fmt.Sprint(client == "curl"),
		"have wget": fmt.Sprint(client == "wget"), "have tar": fmt.Sprint(client != "python3"),
		"/run/systemd/system": l.path("no-systemd"), "mktemp -d": "[ ! -f $run/full ] && mktemp -d",
		`cd "$home"`: "cd $run", "cloud-init query": "id -un && :", "as_user root": "as_user " + l.user} {
		require.Contains(t, script, old)
		script = strings.ReplaceAll(script, old, replacement)
	}
	for name, text := range map[string]string{"runner": script, "token": "token-of-a\n", "instance": "a\n"} {
		require.NoError(t, os.WriteFile(l.path(name), []byte(text), 0o600))
	}
	t.Cleanup(func() {
		l.kill("main", "watch", "spool", "command", "child")
		server.CloseClientConnections()
	})
	return l
}

func (l *lab) path(name string) string { return filepath.Join(l.dir, name) }

func (l *lab) read(name string) string {
	text, _ := os.ReadFile(l.path(name))
	return string(text)
}

// move gives the guest a host that knows nothing of it.
func (l *lab) move() { l.service.Store(New(l, l.t.TempDir(), hclog.NewNullLogger())) }

func (l *lab) start() {
	cmd := exec.Command("setsid", "sh", l.path("runner"), "main")
	require.NoError(l.t, cmd.Start())
	go cmd.Wait()
}

// reboot has the runner forget what it has placed.
func (l *lab) reboot() {
	l.kill("main")
	for _, name := range []string{"placed", "applied", "key"} {
		require.NoError(l.t, os.RemoveAll(l.path(name)))
	}
	l.start()
}

// kill ends the process groups of roles.
func (l *lab) kill(roles ...string) {
	for _, role := range roles {
		if pid, err := strconv.Atoi(strings.TrimSpace(l.read(role + ".pid"))); err == nil {
			_ = syscall.Kill(-pid, syscall.SIGKILL) // it may have ended
		}
	}
}

// set gives the slot a program, whose command is run in the lab's folder.
func (l *lab) set(run *jobs.Run, command string, files ...jobs.File) {
	p := &jobs.Program{Command: []string{"sh", "-c", "cd $DIR; " + command, "sh", hostile}, User: l.user,
		Env: map[string]string{"DIR": l.dir, "value": hostile}}
	for _, f := range files {
		f.Path, f.Mode = l.path(f.Path), 0o640
		f.Owner = cmp.Or(f.Owner, l.user)
		p.Files = append(p.Files, f)
	}
	g := &jobs.Group{Program: p, Checks: []networks.Check{{Program: jobs.Digest(p)}}}
	g.Template.PublicKey = l.key
	l.source.Group, l.source.Run = g, run
	l.source.Slot = &jobs.Slot{Key: jobs.Key{Job: "j"}, Group: "g"}
	l.source.Read = func(f *jobs.File) ([]byte, error) { return []byte(f.Content), nil }
	program, err := l.source.Program()
	require.NoError(l.t, err)
	l.program.Store(program)
}

func (l *lab) output() string {
	out, err := l.service.Load().Output("a", 0)
	require.NoError(l.t, err)
	return string(out.Data)
}

func (l *lab) await(what string, done func() bool) {
	l.t.Helper()
	if !assert.Eventually(l.t, done, 3*time.Minute, 20*time.Millisecond, what) {
		l.t.Fatalf("the runner has reported %s and written %.2000s", l.read("reported"), l.output())
	}
}

// awaitCheck waits for a failure with a text, or for "" for a pass.
func (l *lab) awaitCheck(want string) {
	l.t.Helper()
	l.await("the check says "+want, func() bool {
		ctx, cancel := context.WithTimeout(l.t.Context(), time.Second)
		defer cancel()
		failure, err := l.service.Load().Probe(ctx, health.Target{InstanceID: "a"},
			networks.Check{Program: l.program.Load().Version})
		return err == nil && strings.Contains(failure, want) && (want == "") == (failure == "")
	})
}

func (l *lab) awaitFile(name string) {
	l.t.Helper()
	l.await(name, func() bool { return syscall.Access(l.path(name), 0) == nil })
}

func TestBatchCommandOutlivesItsRunner(t *testing.T) {
	t.Parallel()
	for _, client := range []string{"curl", "wget", "python3"} {
		t.Run(client, func(t *testing.T) {
			l := newLab(t, client)
			l.set(&jobs.Run{Parameters: map[string]string{"a-b": hostile}}, `echo once >>runs
				until [ -f go ]; do sleep 0.1; done
				printf '%s\0' "$1" "$value" "$KILONOVA_PARAM_A_B" $KILONOVA_SLOT >/dev/stderr
				cat "new/$1"; seq 1000000; : >done; exit 3`, jobs.File{Path: "new/" + hostile, Content: hostile})
			l.start()
			l.awaitFile("runs")
			l.kill("main", "watch", "spool")
			l.down.Store(true)
			l.start()
			require.NoError(t, os.WriteFile(l.path("go"), nil, 0o600))
			l.awaitFile("done")
			l.kill("main")
			l.down.Store(false)
			l.start()
			l.awaitFile("off")
			want := []byte(strings.Repeat(hostile+"\x00", 3) + "j-g-0\x00" + hostile)
			for i := range 1000000 { // more than the rate allows at once
				want = fmt.Appendln(want, i+1)
			}
			require.True(t, string(want)+"kilonova: the command has exited with code 3\n" == l.output(),
				"%.500q", l.output())
			require.Equal(t, new(uint8(3)), l.result.Load())
			require.Equal(t, "once\n", l.read("runs"))
		})
	}
}

// GNU's wget outlives the runner that has started it, and opens its file again for each attempt.
func TestRequestOfAKilledRunnerKeepsItsOutput(t *testing.T) {
	l := newLab(t, "wget")
	l.set(nil, "for word in first second; do until [ -f $word ]; do sleep 0.1; done; echo $word; done; sleep 600")
	l.start()
	l.awaitCheck("")
	var held, refused atomic.Int32
	cut, release := context.WithCancel(t.Context())
	defer release()
	l.outage.Store(new(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.ContentLength > int64(len("token-of-a\n")) { // it has output
			held.Add(1)
			<-cut.Done()
			panic(http.ErrAbortHandler)
		}
		if r.URL.Query().Get("offset") == "6" {
			refused.Add(1)
		}
		w.WriteHeader(http.StatusServiceUnavailable)
	})))
	require.NoError(t, os.WriteFile(l.path("first"), nil, 0o600))
	l.await("the first word is under way", func() bool { return held.Load() == 1 })
	l.kill("main")
	l.start()
	l.await("the next runner reports", func() bool { return refused.Load() > 0 })
	require.NoError(t, os.WriteFile(l.path("second"), nil, 0o600))
	l.await("the second word is under way", func() bool { return held.Load() == 2 })
	l.kill("main")
	l.outage.Store(nil)
	release()
	l.await("both requests have ended", func() bool {
		return exec.Command("pgrep", "-f", "post-file "+l.dir+".*report").Run() != nil
	})
	l.start()
	l.await("the output", func() bool { return len(l.output()) >= len("first\nsecond\n") })
	require.Equal(t, "first\nsecond\n", l.output())
}

func TestInterruptedBatchCommandIsNotRepeated(t *testing.T) {
	l := newLab(t, "wget")
	l.set(&jobs.Run{}, "trap 'exit 0' TERM; echo once >>runs; sleep 600")
	l.start()
	l.awaitFile("runs")
	require.NoError(t, exec.Command("sh", l.path("runner"), "stop").Run()) // as in a reboot
	l.start()
	l.awaitFile("off")
	require.Nil(t, l.result.Load())
	require.Equal(t, "once\n", l.read("runs"))
	require.Contains(t, l.output(), "was interrupted")
}

func TestServiceFollowsItsVersions(t *testing.T) {
	l := newLab(t, "wget")
	const serve = `trap 'echo stop; exit' TERM; trap 'echo reload $(cat b)' HUP; echo start $(cat a)
		while :; do sleep 600 & wait; done`
	a, b := jobs.File{Path: "a", Content: "1"}, jobs.File{Path: "b", Content: "1", OnChange: "kill -HUP $KILONOVA_PID"}
	deploy := func(want, command string, files ...jobs.File) {
		t.Helper()
		l.set(nil, command, files...)
		l.awaitCheck(want)
	}
	require.NoError(t, os.WriteFile(l.path("a"), []byte("of the image"), 0o600))
	l.source.Made = 2
	l.set(nil, serve, a, b)
	l.start()
	l.awaitCheck("")
	b.Content = "2"
	deploy("", serve, a, b)
	a.Content = "3"
	deploy("", serve, a)
	require.NoFileExists(t, l.path("b"))
	l.move()
	l.kill("main", "watch")
	l.start()
	l.awaitCheck("")
	l.await("the new host has the log", func() bool {
		const want = `^start 1\nreload 2\nkilonova: the job has changed.*\nstop\nkilonova: .*\nstart 3\n$`
		return regexp.MustCompile(want).MatchString(l.output())
	})

	l.source.Made, l.source.Restored = 1, true
	deploy("", "the-older-program")
	require.Equal(t, "3", l.read("a"), "after a restore")
	l.source.Restored = false

	require.NoError(t, os.Mkdir(l.path("open"), 0o700))
	require.NoError(t, errors.Join(os.Chmod(l.path("open"), 0o777), os.Symlink("..", l.path("open/link"))))
	deploy("cannot be written", serve, a, jobs.File{Path: "open/link/c"})
	require.NoFileExists(t, l.path("c"))
	deploy("cannot be written", serve, a, jobs.File{Path: "c", Owner: "no-such-user"})
	deploy("on_change of its file", serve, a, jobs.File{Path: "c", OnChange: "false"})
	deploy("code 127", "no-such-program")
	require.Equal(t, "of the image", l.read("a"))
	l.await("a restart", func() bool { return strings.Count(l.output(), "not found") > 1 })
	deploy("", "trap '' TERM; sleep 600")
	deploy("", serve, a)
	require.Contains(t, l.output(), "code 137")
}

func TestChangeEndsProcessesOutsideTheProcessGroup(t *testing.T) {
	l := newLab(t, "wget")
	mounts, err := os.ReadFile("/proc/mounts")
	require.NoError(t, err)
	mount := regexp.MustCompile(`(\S+) cgroup2 rw`).FindSubmatch(mounts)
	if mount == nil || os.Getuid() != 0 {
		testtool.Missing(t, "root, and cgroups of version 2")
	}
	cgroup, err := os.MkdirTemp(string(mount[1]), "kilonova-test-")
	require.NoError(t, err)
	t.Cleanup(func() {
		l.kill("main", "command", "child")
		require.Eventually(t, func() bool { return os.Remove(cgroup) == nil }, time.Minute, 20*time.Millisecond)
	})
	require.NoError(t, os.WriteFile(l.path("cgroup"), []byte(cgroup+"\n"), 0o600))

	l.set(nil, `setsid sh -c 'trap "echo helper ends; exit" TERM; echo helper runs; sleep 600 & wait' & sleep 600`)
	l.start()
	l.awaitCheck("")
	l.await("the helper runs", func() bool { return strings.Contains(l.output(), "helper runs") })
	l.set(nil, "echo second version; sleep 600")
	l.awaitCheck("")
	l.await("the change", func() bool { return strings.Contains(l.output(), "second version") })
	require.Regexp(t, `(?s)helper ends.*second version`, l.output())
}

// A guest with a full disk cannot write files. It must stay healthy if the job's files already have the right
// content and mode, because the job replaces an unhealthy guest and so deletes its local disk.
func TestRevertAndRebootOnAFullDisk(t *testing.T) {
	l := newLab(t, "wget")
	first := jobs.File{Path: "a", Content: "1"}
	l.set(nil, "sleep 600", first)
	l.start()
	l.awaitCheck("")
	require.NoError(t, os.WriteFile(l.path("full"), nil, 0o600))
	l.set(nil, "sleep 600", jobs.File{Path: "a", Content: "2"})
	l.awaitCheck("cannot be written")
	l.set(nil, "sleep 600", first)
	l.awaitCheck("")

	l.reboot()
	l.awaitFile("applied")
	require.NoError(t, os.Chmod(l.path("a"), 0o644))
	l.reboot()
	l.awaitCheck("cannot be written")
}

func TestKeyReplacesTheEarlierOnes(t *testing.T) {
	l := newLab(t, "wget")
	const own, first = "ssh-ed25519 OWN\n", "ssh-ed25519 FIRST\n"
	l.source.FirstKey = first
	require.NoError(t, os.Mkdir(l.path(".ssh"), 0o700))
	require.NoError(t, os.WriteFile(l.path(".ssh/authorized_keys"), []byte(own+first), 0o600))
	for i, key := range []string{"", first, "ssh-ed25519 SECOND\n"} {
		l.key = key
		l.set(nil, "sleep 60"+strconv.Itoa(i))
		if i == 0 {
			l.start()
		}
		l.awaitCheck("")
		require.Equal(t, own+key, l.read(".ssh/authorized_keys"))
	}
	require.NoError(t, os.WriteFile(l.path(".ssh/authorized_keys"), []byte(first), 0o600))
	for range 2 {
		l.reboot()
		l.awaitFile("applied")
		require.Equal(t, l.key, l.read(".ssh/authorized_keys"))
		for _, draft := range []string{".ssh/kilonova.new", "lib/a/keys.new"} { // as on a full disk
			require.NoError(t, os.MkdirAll(l.path(draft), 0o700))
		}
	}
}

func TestOnlyTheInstancesOwnTokenIsGood(t *testing.T) {
	t.Parallel()
	s := New(&lab{}, t.TempDir(), hclog.NewNullLogger())
	for _, path := range []string{"/wait", "/program", "/report?offset=0", "/result?code=0"} {
		for _, token := range []string{"", "token-of-b\n"} {
			err := s.Serve(httptest.NewRecorder(), httptest.NewRequest("POST", path, strings.NewReader(token)), "a")
			require.True(t, structs.IsKind(err, structs.KindForbidden), err)
		}
	}
}
