package command

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/server/compute"
)

func TestActionsOnSeveralInstances(t *testing.T) {
	c := newNetworkCloud(t)
	c.core.AddHost("h2")
	do(t, "server-group create apart")
	first := do(t, "instance run -flavor 1 -image disk -server-group apart a -t {{.host}}")
	require.NotEqual(t, first, do(t, "instance run -flavor 1 -image disk -server-group apart b -t {{.host}}"))
	require.Equal(t, ExitFailed,
		run(t, strings.Fields("instance run -dry-run -flavor 1 -image disk -server-group apart c")...).code)
	require.Contains(t, do(t, "server-group list"), "anti-affinity")
	do(t, "server-group delete apart")
	require.Contains(t, refused(t, "instance run -flavor 1 -image disk -key id.pub c"), "keypair create")

	for _, step := range [][2]string{{"pause", "PAUSED"}, {"unpause", "ACTIVE"}, {"suspend", "SUSPENDED"},
		{"resume", "ACTIVE"}, {"rescue -image disk", "RESCUE"}, {"unrescue", "ACTIVE"}, {"stop", "SHUTOFF"},
		{"rebuild", "SHUTOFF"}, {"start", "ACTIVE"}, {"reboot -hard", "ACTIVE"}, {"crash-dump", "ACTIVE"},
		{"reset-state", "ERROR"}, {"reset-state -active", "ACTIVE"}, {"shelve", "SHELVED_OFFLOADED"},
		{"unshelve", "ACTIVE"}} {
		require.Equal(t, step[1]+"\n"+step[1], do(t, "instance "+step[0]+" a b -t {{.status}}"), step[0])
	}
	require.Equal(t, "true", do(t, "instance lock -reason why a -t {{.locked}}"))
	require.Equal(t, "false", do(t, "instance unlock a -t {{.locked}}"))
	require.Equal(t, "c", do(t, "instance rename a c -t {{.name}}"))
	c.failWith(func(*instances.Operation) string { // the host uploads the disk
		for image := range images.Images(c.core.Stale()) {
			if image.Status == images.ImageQueued {
				runWith(t, t.Context(), `[{"op": "replace", "path": "/disk_format", "value": "raw"}]`, "api", "PATCH",
					"-body", "-", "-header", "Content-Type: application/openstack-images-v2.1-json-patch",
					"/image/v2/images/"+string(image.ID))
				return runWith(t, t.Context(), strings.Repeat("\x00", 512), "api", "PUT", "-body", "-",
					"/image/v2/images/"+string(image.ID)+"/file").out
			}
		}
		return ""
	})
	require.Equal(t, "active", do(t, "instance snapshot c saved -t {{.status}}"))
	require.Equal(t, "active", do(t, "instance snapshot -keep 1 c nightly -t {{.status}}"))
	require.Regexp(t, ` c +rebuild `, do(t, "operation list"))

	c.failWith(func(*instances.Operation) string { return "no space" })
	require.Contains(t, refused(t, "instance snapshot c lost"), "operation status")
	c.failWith(nil)
	do(t, "instance stop b")
	r := run(t, "instance", "stop", "b", "c", "-t", "{{.name}}")
	require.Equal(t, result{ExitFailed, "c\n", r.err}, r)
	require.Contains(t, r.err, "Error: instance b (")
	do(t, "instance delete -force b c")
	require.Equal(t, "[]", do(t, "instance list -json"))
}

func TestActionsOfACloudThatKeepsInstances(t *testing.T) {
	c := newCloud(t, func(o *compute.Options) { o.ReclaimAfter, o.OffloadAfter = time.Hour, time.Hour })
	c.login()
	c.core.AddHost("h1")
	c.work()
	c.upload("disk")
	id := do(t, "instance run -flavor 1 -image disk a -t {{.id}}")
	require.Contains(t, do(t, "instance delete a"), "SOFT_DELETED")
	require.Equal(t, "ACTIVE", do(t, "instance restore "+id+" -t {{.status}}"))
	r := runWith(t, t.Context(), "new one\n", "instance", "password", "-password-stdin", "a")
	require.Zero(t, r.code, r.err)
	require.Equal(t, "SHELVED", do(t, "instance shelve a -t {{.status}}"))
	require.Equal(t, "SHELVED_OFFLOADED", do(t, "instance offload a -t {{.status}}"))
	do(t, "instance unshelve a")
	do(t, "instance delete a")
	require.Empty(t, do(t, "instance delete -force "+id))
}
