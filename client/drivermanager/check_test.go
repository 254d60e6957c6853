//go:build unix

package drivermanager

import (
	"context"
	"encoding/json"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func settings(text string) func(string) (json.RawMessage, error) {
	return func(string) (json.RawMessage, error) { return json.RawMessage(text), nil }
}

func TestCheck(t *testing.T) {
	t.Parallel()
	r := Check(t.Context(), CheckConfig{Command: pluginCommand(), Settings: settings(`{"vcpus": 4}`),
		Stderr: io.Discard})
	require.Empty(t, r.Problems)
	require.Equal(t, "fake", r.Name)
	require.Equal(t, 1, r.ProtocolVersion)
	require.Equal(t, 4, r.Fingerprint.Inventory.VCPUs)
	require.Contains(t, r.Capabilities.Methods, "Pause")
}

// TestCheckFindsDefects: the report has one problem for each defect.
func TestCheckFindsDefects(t *testing.T) {
	t.Parallel()
	for defect, want := range map[string]string{
		"silent": "sent no fingerprint within 100ms", "closes": "without a value", "refuses": "no hypervisor here",
		"negative": `invalid Inventory.VCPUs "-8"`, "no capabilities": "no capabilities",
		"other capabilities": `invalid name "good" (want "fake"`,
	} {
		timeout := time.Minute // long enough for a busy machine
		if defect == "silent" {
			timeout = 100 * time.Millisecond
		}
		r := Check(t.Context(), CheckConfig{
			Command: []string{os.Args[0], roleOdd, defect}, Settings: settings("{}"), Timeout: timeout,
			Stderr: io.Discard,
		})
		require.Len(t, r.Problems, 1, defect)
		require.Contains(t, r.Problems[0], want)
	}
	for want, c := range map[string]CheckConfig{
		"no such file":                          {Command: []string{"/no/such/program"}},
		`first line on its stdout is "no hand`:  {Command: []string{os.Args[0], roleBroken}},
		`refuses its settings: fake driver: co`: {Command: pluginCommand(), Settings: settings(`{"vcpu": 4}`)},
	} {
		c.Stderr = io.Discard
		r := Check(t.Context(), c)
		require.Len(t, r.Problems, 1, want)
		require.Contains(t, r.Problems[0], want)
	}
}

// wrapper returns a command that writes the pid of a child to a file and then runs script.
func wrapper(t *testing.T, child, script string) (command []string, ended func() bool) {
	file := filepath.Join(t.TempDir(), "pid")
	command = append([]string{"/bin/sh", "-c", child + " & echo $! >" + file + "; " + script}, pluginCommand()...)
	return command, func() bool {
		text, err := os.ReadFile(file)
		if err != nil {
			return false
		}
		pid, err := strconv.Atoi(strings.TrimSpace(string(text)))
		if err != nil {
			return false
		}
		_, err = startTime(pid)
		return err != nil
	}
}

// A shell script around a driver can leave processes that hold its output open.
func TestCheckEndsChildren(t *testing.T) {
	t.Parallel()
	command, ended := wrapper(t, "sleep 600", `exec "$0" "$1"`)
	r := Check(t.Context(), CheckConfig{Command: command, Settings: settings("{}"), Stderr: io.Discard})
	require.Empty(t, r.Problems)
	require.Eventually(t, ended, 10*time.Second, time.Millisecond)

	command, ended = wrapper(t, "sleep 600", "exit 0")
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second) // the shell must have written the pid
	defer cancel()
	r = Check(ctx, CheckConfig{Command: command, Settings: settings("{}"), Stderr: io.Discard})
	require.Equal(t, []string{context.DeadlineExceeded.Error()}, r.Problems)
	require.Eventually(t, ended, 10*time.Second, time.Millisecond)
}
