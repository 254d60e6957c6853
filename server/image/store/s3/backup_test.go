package s3

import (
	"bytes"
	"context"
	"io"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/blob"
	"github.com/kilonova-cloud/kilonova/nomadlike/blob/blobstream"
	"github.com/kilonova-cloud/kilonova/nomadlike/blob/distribution"
	"github.com/kilonova-cloud/kilonova/nomadlike/consensus"
	"github.com/kilonova-cloud/kilonova/nomadlike/coretest"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes/volumestest"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm/fsmtest"
	"github.com/kilonova-cloud/kilonova/nomadlike/rpc"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
	"github.com/kilonova-cloud/kilonova/server/image/store"
)

// oneServer implements distribution.Cluster.
type oneServer struct{ *coretest.Core }

func (oneServer) Peers() ([]consensus.Peer, error) { return []consensus.Peer{{ID: "s1"}}, nil }
func (oneServer) OtherServers() []string           { return nil }

// serveHosts starts the RPC server to which hosts upload, and from which they read.
func serveHosts(t *testing.T, core *coretest.Core, stores *store.Set) (*distribution.Store, string) {
	t.Helper()
	blobs, err := distribution.New(distribution.Config{ID: "s1", DataDir: t.TempDir(), Pool: rpc.NewPool(nil),
		Logger: hclog.NewNullLogger(), Source: stores.OpenElsewhere,
		BackupSink: func(ctx context.Context, sums nomadlike.BlobSums) ([]string, error) {
			return stores.PutBackup(ctx, core, sums)
		}}, oneServer{core})
	require.NoError(t, err)
	core.BlobStore = blob.Single{Store: blobs.Local(), ServerID: "s1"}
	r, err := rpc.NewServer("127.0.0.1:0", nil, hclog.NewNullLogger())
	require.NoError(t, err)
	blobs.Register(r)
	go r.Serve()
	t.Cleanup(func() {
		blobs.Pool.Close()
		r.Close()
	})
	return blobs, r.Addr().String()
}

func testBackupsGoToTheDefaultStore(t *testing.T, s *server) {
	core, ctx, data := coretest.New(), t.Context(), random(1<<20)
	st := s.store(nil)
	stores, err := store.NewSet("far", st)
	require.NoError(t, err)
	blobs, addr := serveHosts(t, core, stores)
	hosts := volumestest.Hosts{Proposer: core, State: core.Stale}
	require.NoError(t, hosts.AddHost("h", "z"))
	require.NoError(t, fsmtest.Propose(core, volumes.VolumeCreate, &volumes.CreateRequest{
		Spec: volumes.Spec{ID: "v", ProjectID: "p", TypeID: volumes.DefaultTypeID, SizeGiB: 1}}))
	require.NoError(t, hosts.Finish())
	require.NoError(t, fsmtest.Propose(core, volumes.BackupCreate, &volumes.BackupCreateRequest{
		Action: volumes.Action{VolumeID: "v"}, Backup: volumes.Backup{ID: "b"}}))
	require.True(t, busy(core.Stale()), "a sweep must not abort the upload of a backup")

	require.NoError(t, distribution.WriteBlob(ctx, blobs.Pool, addr, blobstream.BlobWriteRequest{HostID: "h",
		Epoch: instances.GetHost(core.Stale(), "h").Epoch, ImageID: "b", DiskFormat: "qcow2", Size: int64(len(data))},
		bytes.NewReader(data)))
	require.NoError(t, hosts.Report("h", &volumes.ReportRequest{Outcomes: []volumes.Outcome{{VolumeID: "v",
		Job: volumes.GetVolume(core.Stale(), "v").LastJob}}}))
	sha := images.GetImage(core.Stale(), "b").SHA512
	require.NoError(t, blobs.Repair(ctx, -time.Hour))
	require.False(t, blobs.Local().Has(sha), "the servers keep no copy")
	_, err = st.Sweep(ctx, core, -time.Hour)
	require.NoError(t, err)

	r, _, err := distribution.OpenBlob(ctx, blobs.Pool, addr, blobstream.BlobRequest{SHA512: sha, Host: true})
	require.NoError(t, err)
	restored, err := io.ReadAll(r)
	require.NoError(t, err)
	require.NoError(t, r.Close())
	require.True(t, bytes.Equal(data, restored))

	require.True(t, s.has(sha))
	require.NoError(t, fsmtest.Propose(core, volumes.BackupDelete, &volumes.BackupDeleteRequest{ID: "b"}))
	_, err = st.Sweep(ctx, core, -time.Hour)
	require.NoError(t, err)
	require.False(t, s.has(sha))
}

func testSweepAfterARestore(t *testing.T, s *server) {
	core, ctx := newCore(t), t.Context()
	var saved bytes.Buffer
	require.NoError(t, core.Stale().Persist(&saved))
	st, later := s.store(nil), put(t, core, []byte("later"))
	_, err := st.Put(ctx, core, later)
	require.NoError(t, err)
	_, err = core.Restore(ctx, saved.Bytes())
	require.NoError(t, err)
	sweep := func() int {
		n, err := st.Sweep(ctx, core, -time.Hour)
		require.NoError(t, err)
		return n
	}
	require.Zero(t, sweep())
	note, err := st.readEra(ctx)
	require.NoError(t, err)
	require.Nil(t, note, "before the take-over, the bucket may be another cloud's")
	_, err = commands.TakeOver.Propose(ctx, core, &commands.TakeOverRequest{})
	require.NoError(t, err)
	require.Zero(t, sweep())
	st = s.store(nil)
	require.Zero(t, sweep(), "the next leader")

	unknown := slices.Collect(volumes.UnknownData(core.Stale()))
	require.Len(t, unknown, 1)
	_, err = volumes.DeleteUnknown.Propose(ctx, core, &backups.IDRequest{ID: unknown[0].ID})
	require.NoError(t, err)
	require.Equal(t, 1, sweep())
}
