package domain

import (
	"flag"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

var update = flag.Bool("update", false, "write the golden files anew")

func TestPlainGuest(t *testing.T) {
	t.Parallel()
	plan := &Plan{Name: "guest", Dir: "/i", Settings: &Settings{MachineType: "pc", TBCacheMiB: new(64), VNC: "socket"},
		Host: &Host{VirtType: "qemu", CacheMode: "none"}, Spec: &driver.InstanceSpec{VCPUs: 2, MemoryMiB: 96},
		Disks: []Disk{{Role: Root, Path: "/i/disk", Format: "qcow2", Base: &Disk{Path: "/image", Format: "raw"}}}}
	built, err := plan.Build()
	require.NoError(t, err)
	got, err := built.Marshal()
	require.NoError(t, err)
	if *update {
		require.NoError(t, os.WriteFile("testdata/plain.xml", []byte(got), 0o644))
	}
	want, err := os.ReadFile("testdata/plain.xml")
	require.NoError(t, err)
	require.Equal(t, string(want), got)
}
