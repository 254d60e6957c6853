package confine

import (
	"bytes"
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testtool"
)

func needRoot(t *testing.T) {
	t.Helper()
	if os.Geteuid() != 0 {
		testtool.Missing(t, "only root can change its user")
	}
}

func TestProgramIsUnprivileged(t *testing.T) {
	t.Parallel()
	needRoot(t)
	dir := t.TempDir()
	private, output := filepath.Join(dir, "private"), filepath.Join(dir, "output")
	require.NoError(t, os.WriteFile(private, []byte("secret"), 0o640))
	c := Command("sh", "-c",
		`{ id -u; id -G; ulimit -d; cat "$1"; grep -E 'CapEff|NoNewPrivs' /proc/self/status; } >$0`)
	name, err := c.Output(output)
	require.NoError(t, err)
	c.Args = append(c.Args, name, private)
	require.NoError(t, c.Run(t.Context()))
	require.NoError(t, c.Close())

	id, _ := c.user()
	require.NotZero(t, id)
	got, err := os.ReadFile(output)
	require.NoError(t, err)
	require.Equal(t, []string{strconv.Itoa(id), strconv.Itoa(id), "2097152", "CapEff:", "0000000000000000",
		"NoNewPrivs:", "1"}, strings.Fields(string(got)))
	owner, err := exec.Command("stat", "-c", "%u %a", output).Output()
	require.NoError(t, err)
	require.Equal(t, "0 600\n", string(owner))
}

func TestDeadlineEndsProgram(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
	defer cancel()
	c := Command("sh", "-c", "sleep 60; :")
	require.ErrorIs(t, c.Run(ctx), context.DeadlineExceeded)
	require.Equal(t, "signal: killed", c.ProcessState.String())
}

// TestCapabilitiesOfTheService repeats the other tests without CAP_KILL and the like.
func TestCapabilitiesOfTheService(t *testing.T) {
	t.Parallel()
	needRoot(t)
	testtool.Need(t, "setpriv")
	out, err := exec.Command("setpriv", "--bounding-set=-all,+chown,+dac_override,+fowner,+setgid,+setuid", os.Args[0],
		"-test.run=Program|Export").CombinedOutput()
	require.NoError(t, err, "%s", out)
}

// TestRestrictedRoot converts an image as a root that cannot give files away, as on NFS, or has no other user.
func TestRestrictedRoot(t *testing.T) {
	t.Parallel()
	needRoot(t)
	for _, wrapper := range [][]string{{"setpriv", "--bounding-set=-chown"}, {"setpriv", "--bounding-set=-all"},
		{"unshare", "--map-root-user"}} {
		testtool.Need(t, wrapper[0])
		if err := exec.Command(wrapper[0], wrapper[1], "true").Run(); err != nil {
			testtool.Missing(t, wrapper[0]+": "+err.Error())
		}
		out, err := exec.Command(wrapper[0], wrapper[1], os.Args[0], "-test.run=TestExport").CombinedOutput()
		assert.NoError(t, err, "%s: %s", wrapper, out)
	}
}

func TestExport(t *testing.T) {
	t.Parallel()
	testtool.Need(t, "qemu-img")
	dir := t.TempDir()
	raw, image, back := filepath.Join(dir, "raw"), filepath.Join(dir, "image"), filepath.Join(dir, "back")
	data := bytes.Repeat([]byte("kilonova"), 1<<17)
	require.NoError(t, os.WriteFile(raw, data, 0o600))
	require.NoError(t, Command("qemu-img", "convert", "-c", "-f", "raw", "-O", "qcow2").RunOn(t.Context(), raw, image))
	read := func(n Node) error { return exec.Command("qemu-img", "convert", Name(n), back).Run() }

	require.NoError(t, Export(t.Context(), image, "qcow2", read))
	got, err := os.ReadFile(back)
	require.NoError(t, err)
	require.True(t, bytes.Equal(data, got))
	require.ErrorContains(t, Export(t.Context(), raw, "qcow2", read), "not in qcow2 format")
}

func TestProgramInPrivateFolder(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "private")
	require.NoError(t, os.Mkdir(dir, 0o700))
	// Written by another process: a fork of this one could hold the file open, and it would be busy.
	setup := exec.Command("sh", "-c", `cp /bin/echo binary && printf '#!/bin/sh\necho "$1"' >script && chmod 755 *`)
	setup.Dir = dir
	require.NoError(t, setup.Run())
	for _, name := range []string{"binary", "script"} {
		var out bytes.Buffer
		c := Command(filepath.Join(dir, name), "hello")
		c.Stdout, c.Stderr = &out, &out
		assert.NoError(t, c.Run(t.Context()), name)
		assert.NoError(t, c.Close())
		assert.Equal(t, "hello\n", out.String(), name)
	}
}

func TestProgramKeepsToItsFiles(t *testing.T) {
	t.Parallel()
	if !hasLandlock() {
		testtool.Missing(t, "the kernel lacks Landlock")
	}
	dir := t.TempDir()
	path := func(name string) string { return filepath.Join(dir, name) }
	for _, name := range []string{"top", "base", "source", "other"} {
		require.NoError(t, os.WriteFile(path(name), nil, 0o600))
	}
	c := Trusted("sh", "-c", `cd "$0"; for f in base other source top; do cat $f && echo reads $f
		true >>$f && echo writes $f; done; true`, dir)
	c.MayWrite(Node{"file": Node{"filename": path("top")}, "backing": Node{"file": Node{"filename": path("base")}}})
	c.MayRead(Node{"filename": path("source")})
	var out bytes.Buffer
	c.Stdout = &out
	require.NoError(t, c.Run(t.Context()))
	require.NoError(t, c.Close())
	require.Equal(t, "reads base\nreads source\nreads top\nwrites top\n", out.String())

	// limitThread also sets NoNewPrivs, so that flag shows a thread that has kept the limits.
	flag := regexp.MustCompile(`NoNewPrivs:.*`)
	own, err := os.ReadFile("/proc/self/status")
	require.NoError(t, err)
	require.Eventually(t, func() bool {
		threads, _ := filepath.Glob("/proc/self/task/*/status")
		return !slices.ContainsFunc(threads, func(path string) bool {
			status, err := os.ReadFile(path)
			return err == nil && !bytes.Equal(flag.Find(status), flag.Find(own))
		})
	}, time.Minute, 10*time.Millisecond)
}

func TestScriptThatCallsAnotherStillRuns(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	wrapper, other := filepath.Join(dir, "wrapper"), filepath.Join(dir, "other")
	require.NoError(t, os.WriteFile(other, nil, 0o600))
	require.NoError(t, os.WriteFile(wrapper, []byte("#!/bin/sh\nexec sh "+other), 0o700))
	// Wait out ETXTBSY: a child that another test forks can inherit the descriptor of WriteFile.
	require.Eventually(t, func() bool { return exec.Command(wrapper).Run() == nil }, time.Minute, time.Millisecond)
	require.False(t, CanLimit(t.Context(), wrapper))
	c := Trusted(wrapper)
	c.MayRead(Node{})
	require.NoError(t, c.Run(t.Context()))
	require.NoError(t, c.Close())
}
