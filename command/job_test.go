package command

import (
	"context"
	"os"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
)

// newJobCloud is a cloud that keeps its jobs, and has what the example needs.
func newJobCloud(t *testing.T) *testCloud {
	c := newNetworkCloud(t)
	c.upload("kilonova-guest")
	do(t, "network create -cidr 10.1.0.0/24 private")
	var wg sync.WaitGroup
	wg.Go(func() { c.jobs.Keep(t.Context(), c.core, c.logger) })
	t.Cleanup(wg.Wait)
	do(t, "job init")
	writeJob(t)
	return c
}

// writeJob writes the example with pairs of texts replaced. It has no waits.
func writeJob(t *testing.T, pairs ...string) {
	text := strings.NewReplacer(append(pairs, `"2s"`, `"0s"`)...).Replace(exampleJob)
	require.NoError(t, os.WriteFile("example.hcl", []byte(text), 0o600))
}

func TestJobFromInitToPurge(t *testing.T) {
	newJobCloud(t)
	require.Contains(t, refused(t, "job init"), "exists")
	do(t, "job validate example.hcl")
	require.Equal(t, "example  version 1  available: 2 available", do(t, "job run example.hcl"))
	require.Equal(t, "3", do(t, "job scale example 3 -t {{.slots.available}}"))
	require.Regexp(t, `example-web-2 +1 +available +10\.1\.0\.\d+ +-`, do(t, "job status example"))
	require.Regexp(t, `example +service +1 +available +3 available +deployment successful$`, do(t, "job list"))
	require.Contains(t, do(t, "instance list"), "example-web-2")

	request := do(t, "job run -output example.hcl")
	r := runWith(t, t.Context(), request, "job", "run", "-")
	require.Equal(t, "example  version 1  available: 3 available\n", r.out, r.err)

	require.Contains(t, do(t, "job stop example"), "stopped: 3 stopped")
	require.Equal(t, "[]", do(t, "instance list -json"))
	require.Empty(t, do(t, "job stop -purge example"))
	require.Equal(t, "[]", do(t, "job list -json"))
	require.Contains(t, refused(t, "job status example"), `no job "example"`)
	do(t, "job run example.hcl")
	require.Empty(t, do(t, "job stop -purge example"))
}

func TestJobMistakes(t *testing.T) {
	newJobCloud(t)
	text := strings.NewReplacer("m1.tiny", "m1.tyni", "count  = 2", "count  = -2").Replace(exampleJob)
	require.NoError(t, os.WriteFile("bad.hcl", []byte(text), 0o600))
	require.Regexp(t, `^bad.hcl:12,14: group "web": invalid count .*\n$`, refused(t, "job validate bad.hcl"))
	require.Regexp(t, `^bad.hcl:12,14: .*\nbad.hcl:13,14: group "web": flavor "m1.tyni" not found. Did you mean `+
		`"m1.tiny"\?\n$`, refused(t, "job run bad.hcl"))
	require.Contains(t, refused(t, "job run missing.hcl"), "missing.hcl")
	require.Equal(t, "[]", do(t, "job list -json"))
	for _, line := range []string{"job run", "job scale example many", "job stop example.hcl", "job run -var x a"} {
		require.Equal(t, ExitUsage, run(t, strings.Fields(line)...).code, line)
	}
	do(t, "job run example.hcl")
	require.Contains(t, refused(t, "job scale example db 1"), "want one of web")
	require.Contains(t, refused(t, "job scale example 11"), "Quota exceeded for instances")
}

func TestJobThatFailsOrIsInterrupted(t *testing.T) {
	c := newJobCloud(t)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	release := make(chan struct{})
	c.failWith(func(*instances.Operation) string {
		cancel()
		<-release
		return "no disk"
	})
	r := runWith(t, ctx, "", "job", "run", "example.hcl")
	close(release)
	require.Equal(t, ExitInterrupted, r.code, r.err)

	writeJob(t, `update { min_healthy_time = "2s" }`, `update {
		min_healthy_time = "0s"
		healthy_deadline = "1s"
	}`)
	r = run(t, "job", "run", "example.hcl")
	require.Equal(t, ExitFailed, r.code)
	require.Contains(t, r.err, "was not available after 1s: its instance has failed")
}

func TestJobUpdate(t *testing.T) {
	newJobCloud(t)
	require.Regexp(t, `^\+ web\n.*\n2 to create. All fit. Peak: 2 of 10 instances.\nCheck index: 0:\w{8}$`,
		do(t, "job plan example.hcl"))
	do(t, "job run -check-index 0 example.hcl")
	require.Contains(t, do(t, "job plan -exit-code example.hcl"), "Nothing changes.")

	writeJob(t, "node =", `new = "a\nb", node =`, `update { min_healthy_time = "2s" }`, `update {
		min_healthy_time = "0s"
		canary           = 1
	}`)
	r := run(t, "job", "plan", "-exit-code", "example.hcl")
	require.Equal(t, ExitWaiting, r.code, r.err)
	require.Regexp(t, `^\+ web  metadata.new: a.b \(in place\)\n\+ web  update.canary: 1\n2 to change in place`, r.out)
	require.Contains(t, refused(t, "job run -check-index 1:00000000 example.hcl"), "plan again")
	r = run(t, "job", "run", "-check-index", do(t, "job plan -t {{.check_index}} example.hcl"), "example.hcl")
	require.Equal(t, ExitWaiting, r.code, r.err)
	require.Contains(t, r.err, "Waiting for: kilonova job promote example")
	do(t, "job pause example")
	require.Regexp(t, `Deployment.* paused`, do(t, "job status example"))
	require.Equal(t, ExitWaiting, run(t, "job", "resume", "example").code)
	for _, order := range []string{"promote", "pause", "resume", "fail"} {
		require.Contains(t, refused(t, "job "+order+" example 1"), "has version 2, not 1")
	}
	require.Equal(t, "example  version 2  available: 2 available", do(t, "job promote example 2"))
	require.Contains(t, refused(t, "job fail example"), "no deployment that goes on")

	require.Regexp(t, `(?s)^- web  metadata.new.*2 to change in place`, do(t, "job revert -dry-run example"))
	require.Contains(t, refused(t, "job revert -check-index 1:00000000 example"), "plan again")
	index := do(t, "job revert -dry-run -t {{.check_index}} example")
	require.Equal(t, "example  version 3  available: 2 available", do(t, "job revert -check-index "+index+" example"))
	require.Regexp(t, `^Version 3 .* copy of 1  successful\n  - web  metadata.new`, do(t, "job history example"))
	require.Contains(t, do(t, "job inspect example 2"), `"canary": 1`)
	require.Contains(t, refused(t, "job restart example example-web-7"), "no slot")
	for _, line := range []string{"job revert example x", "job stop -volumes example", "job run -check-index 7 a"} {
		require.Equal(t, ExitUsage, run(t, strings.Fields(line)...).code, line)
	}
}

func TestBatchJob(t *testing.T) {
	c := newJobCloud(t)
	c.core.Console = func(ins *instances.Instance, _ int) ([]byte, error) { return []byte(ins.Metadata["day"]), nil }
	require.NoError(t, os.WriteFile("sum.hcl", []byte(`job "sum" {
		type = "batch"
		periodic { cron = "0 0 29 2 *" }
		parameterized { defaults = { day = "yesterday" } }
		group "all" {
			flavor = "m1.tiny"
			image  = "kilonova-guest"
			batch { timeout = "1s" }
		}
	}`), 0o600))
	require.Equal(t, "sum  version 1  idle: no slots", do(t, "job run sum.hcl"))
	require.Contains(t, refused(t, "job dispatch -meta night=x sum"), `unknown parameter "night"`)
	require.Contains(t, refused(t, "job dispatch sum sum.hcl"), "takes no payload")
	r := run(t, "job", "dispatch", "-meta", "day=monday", "sum")
	require.Equal(t, []any{ExitFailed, "sum  run 1  failed\n"}, []any{r.code, r.out})
	require.Contains(t, r.err, "sum-all-1-0 is failed: it did not end within 1s")
	require.Equal(t, "monday", do(t, "job logs sum"))
	require.Regexp(t, `Next launch.* 20\d\d-0`, do(t, "job status sum"))
	require.Regexp(t, `\n1 +1 +failed`, do(t, "job history sum"))
}
