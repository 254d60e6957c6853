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
func newJobCloud(t *testing.T) *cloud {
	c := newNetworkCloud(t)
	c.upload("kilonova-guest")
	do(t, "network create -cidr 10.1.0.0/24 private")
	var wg sync.WaitGroup
	wg.Go(func() { c.jobs.Keep(t.Context(), c.core, c.logger) })
	t.Cleanup(wg.Wait)
	do(t, "job init")
	return c
}

func TestJobFromInitToPurge(t *testing.T) {
	newJobCloud(t)
	require.Contains(t, refused(t, "job init"), "exists")
	do(t, "job validate example.hcl")
	require.Equal(t, "example  version 1  available: 2 available", do(t, "job run example.hcl"))
	require.Equal(t, "3", do(t, "job scale example 3 -t {{.slots.available}}"))
	require.Regexp(t, `example-web-2 +1 +available +10\.1\.0\.\d+ +-`, do(t, "job status example"))
	require.Regexp(t, `example +1 +available +3 available$`, do(t, "job list"))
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

	r = run(t, "job", "run", "example.hcl")
	require.Equal(t, ExitFailed, r.code)
	require.Contains(t, r.err, "example-web-1 is unhealthy: its instance has failed")
}
