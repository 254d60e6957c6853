//go:build !quick

package state_test

import (
	"bytes"
	"flag"
	"fmt"
	"io"
	"net/netip"
	"runtime"
	"testing"
	"uuid"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/uuids"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/steps"
)

var benchInstances = flag.Int("instances", 100_000, "number of instances in BenchmarkLargeSnapshot")

// idOf returns the same UUID for the same kind and number.
func idOf[ID ~string](kind string, n int) ID {
	return ID(uuids.Derive(uuid.Nil(), fmt.Sprint(kind, n)))
}

// putBuilt stores the records that the build of an instance with a port and a volume leaves.
func putBuilt(tx *state.Txn, n int) {
	id, op := idOf[structs.InstanceID]("instance", n), idOf[structs.OperationID]("operation", n)
	project, host := idOf[structs.ProjectID]("project", n%5000), idOf[structs.HostID]("host", n%9973)
	user, volume := idOf[structs.UserID]("user", 1), idOf[structs.VolumeID]("volume", n)
	name, hostName, at := fmt.Sprint("load-", n), fmt.Sprint("sim-", n%9973), structs.Time(1<<60+n)
	state.PutAny(tx, &instances.Instance{ID: id, Num: int64(n), ProjectID: project, UserID: user, Name: name,
		Hostname: name, ReservationID: fmt.Sprintf("r-%08d", n), VM: instances.VMActive, Power: instances.PowerRunning,
		Flavor:  instances.Flavor{ID: "1", Name: "m1.tiny", VCPUs: 1, MemoryMiB: 128, RootGiB: 1, CreatedAt: at},
		ImageID: idOf[structs.ImageID]("image", 1), ImageSHA512: fmt.Sprintf("%0128d", 1), DiskConfig: "MANUAL",
		Zone: "nova", HostID: host, Host: hostName, Generation: 1, CreatedAt: at, UpdatedAt: at, LaunchedAt: at})
	step := steps.Record{Step: instances.StepSpawn, HostID: host, StartedAt: at, FinishedAt: at}
	state.PutAny(tx, &instances.Operation{ID: op, InstanceID: id, ProjectID: project, UserID: user,
		Kind: instances.OpBuild, RequestID: "req-" + string(op), Progress: steps.Progress{HostID: host,
			Status: instances.OpSucceeded, History: []steps.Record{step, step, step, step}, CreatedAt: at}})
	state.PutAny(tx, &instances.Claim{InstanceID: id, HostID: host, OperationID: op, ProjectID: project, UserID: user,
		Resources: instances.Resources{VCPUs: 1, MemoryMiB: 128, DiskGiB: 1}})
	state.PutAny(tx, &networks.Port{ID: idOf[structs.PortID]("port", n), DeviceID: string(id),
		Resource:  networks.Resource{ProjectID: project, CreatedAt: at, UpdatedAt: at},
		NetworkID: idOf[structs.NetworkID]("network", n%5000), MAC: fmt.Sprintf("fa:16:3e:%08d", n),
		FixedIPs: []networks.FixedIP{{SubnetID: idOf[structs.SubnetID]("subnet", n%5000),
			Address: netip.AddrFrom4([4]byte{10, 0, 0, byte(n / 5000)})}},
		Groups:      []structs.SecurityGroupID{idOf[structs.SecurityGroupID]("group", n%5000)},
		DeviceOwner: "compute:nova", Status: networks.PortActive,
		Binding: networks.Binding{HostID: host, Host: hostName}})
	state.PutAny(tx, &volumes.Volume{ProjectID: project, UserID: user, Status: volumes.InUse, Zone: "nova",
		CreatedAt: at, UpdatedAt: at, Layout: volumes.Layout{ID: volume,
			Store: "fake", Engine: host, Hosts: []structs.HostID{host}, Copies: []volumes.Copy{{HostID: host}}}})
	state.PutAny(tx, &volumes.Attachment{ID: idOf[structs.AttachmentID]("attachment", n), VolumeID: volume,
		InstanceID: id, Status: volumes.AttachmentAttached, Device: "/dev/vdb", HostName: hostName, CreatedAt: at,
		AttachedAt: at, Disk: &volumes.Disk{Bus: "virtio", Hosts: []structs.HostID{host}}})
}

func liveHeap() float64 {
	var stats runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&stats)
	return float64(stats.HeapAlloc)
}

// BenchmarkLargeSnapshot measures the snapshot of many instances, its restore, and the memory after that.
func BenchmarkLargeSnapshot(b *testing.B) {
	s := state.NewStore()
	for n := 0; n < *benchInstances; {
		tx := s.Begin(uint64(n + 1))
		for range 10_000 {
			putBuilt(tx, n)
			n++
		}
		tx.Commit()
	}
	b.Run("snapshot", func(b *testing.B) { benchmarkFile(b, s, state.Reader.Persist) })
	b.Run("dump", func(b *testing.B) { benchmarkFile(b, s, state.DumpAs(state.This())) })
	b.Run("dump-of-another-program", func(b *testing.B) { benchmarkFile(b, s, state.DumpAs("another")) })
}

func benchmarkFile(b *testing.B, from *state.Store, write func(state.Reader, io.Writer) error) {
	b.Run("write", func(b *testing.B) {
		for b.Loop() {
			require.NoError(b, write(from.Snapshot(), io.Discard))
		}
	})
	var out bytes.Buffer
	out.Grow(*benchInstances * 4000)
	require.NoError(b, write(from.Snapshot(), &out))
	s, empty := state.NewStore(), liveHeap()
	b.Run("restore", func(b *testing.B) {
		for b.Loop() {
			require.NoError(b, s.Load(bytes.NewReader(out.Bytes()), state.This))
		}
		b.ReportMetric(float64(out.Len())/float64(*benchInstances), "file-B/instance")
		b.ReportMetric((liveHeap()-empty)/float64(*benchInstances), "heap-B/instance")
	})
	runtime.KeepAlive(out)
}
