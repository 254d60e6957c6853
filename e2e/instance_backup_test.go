//go:build e2e

package e2e

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// line runs the words of a line with the CLI as the administrator.
func (f *fleet) line(text string) string {
	f.t.Helper()
	return f.cli(strings.Fields(text)...)
}

// refuseLine wants that a line fails with a text.
func (f *fleet) refuseLine(text, want string) {
	f.t.Helper()
	_, err := f.tryCLI(strings.Fields(text)...)
	require.ErrorContains(f.t, err, want)
}

// delayOpening makes the fake driver of a client take that long to open disks.
func delayOpening(a *agent, latency string) {
	file, err := os.OpenFile(controlFile(a), os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	require.NoError(a.t, err)
	_, err = fmt.Fprintf(file, `{"action": "script", "latency": {"open_disks": %q}}`+"\n", latency)
	require.NoError(a.t, errors.Join(err, file.Close()))
}

// Only the last server has a target, so hosts and the other servers must find it.
func TestInstanceBackups(t *testing.T) {
	t.Parallel()
	f := fleetSpec{clients: 1, lease: time.Minute, server: steadyLeader, controlled: true,
		clientBlock: func(int) string { return "drivers = [\"fake\"]\n" }, clientFile: func(int) string { return "" },
		each: func(a *agent) {
			if a.name == "server-3" {
				a.configure("server {\n backup { local = true }\n}")
			}
		}}.start(t)
	keeper, host := f.servers[2], f.clients[0]
	f.prepare(f.cloud, bytes.Repeat([]byte("x"), 1<<20))
	f.line("flavor create -vcpus 1 -memory 64 -disk 2 small")
	f.line("instance run -flavor small -image test -network none web")
	f.line("backup policy set -cron @daily -keep daily=7 -exclude web nightly")
	f.refuseLine("backup policy run nightly", "has made no backup")
	f.line("backup policy delete nightly") // or its request would still be due
	f.line("backup policy set -cron @daily -keep daily=7,Weekly=4 nightly")
	require.Regexp(t, `nightly +@daily +daily=7,weekly=4 +- +1 +0`, f.line("backup policy list"))

	first := f.line("backup create -t {{.id}} web")
	require.Regexp(t, first+` +instance +web .* available +4.0 MiB`, f.line("backup list web"))
	f.refuseLine("backup restore -in-place "+first, "is running: stop it first")
	f.line("backup restore -name copy " + first[:8])
	f.awaitCLI("ACTIVE", "{{.status}}", "instance", "status", "copy")
	second := f.line("backup create -t {{.id}} copy")
	conf := filepath.Join(t.TempDir(), "agent.hcl")
	require.NoError(t, os.WriteFile(conf, fmt.Appendf(nil, "data_dir = %q\nserver {\n backup { local = true }\n}",
		keeper.dir), 0o600))
	require.Regexp(t, second+" .*copy", f.line("backup extract -config "+conf))

	delayOpening(host, "2s")
	for _, kill := range []func(){host.restart, keeper.restart, host.killPlugins} {
		id := f.line("backup create -detach -t {{.id}} web")
		kill()
		f.awaitCLI("available", "{{.status}}", "backup", "status", id)
		f.awaitActive("web", host)
	}

	f.line("instance stop copy")
	f.line("backup restore -in-place " + second)
	f.line("instance start copy")

	// The servers learn of a shutdown although the backup goes on.
	delayOpening(host, "1h")
	f.line("backup create -detach web")
	host.control("guest_power_off", f.line("instance status -t {{.id}} web"))
	f.awaitCLI("SHUTOFF", "{{.status}}", "instance", "status", "web")
	f.line("instance start web")
	delayOpening(host, "0s")

	f.line("backup verify " + first)
	chunks, err := filepath.Glob(filepath.Join(keeper.dir, "backups", "instances", "*", "chunks", "*", "*"))
	require.NoError(t, err)
	require.Len(t, chunks, 2, "one for each instance")
	for _, chunk := range chunks {
		require.NoError(t, os.WriteFile(chunk, []byte("rot"), 0o600))
	}
	f.refuseLine("backup verify "+first, "damaged")
	f.refuseLine("backup restore -name broken "+first, "the backup is damaged")
	f.refuseLine("instance start broken", "only a part of backup")
	f.refuseLine("backup delete "+first, "to complete its restore")
	f.line("instance delete broken")
	f.line("backup delete " + first + " " + second)
	f.refuseLine("backup status "+first, "no backup")
}
