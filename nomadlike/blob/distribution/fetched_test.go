package distribution

import (
	"context"
	"io"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/blob/blobstream"
	"github.com/kilonova-cloud/kilonova/nomadlike/consensus"
	_ "github.com/kilonova-cloud/kilonova/nomadlike/entity/all"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm/fsmtest"
	"github.com/kilonova-cloud/kilonova/nomadlike/rpc"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
)

// single implements Cluster for one server without Raft.
type single struct{ *fsmtest.Machine }

func (s single) Read(context.Context) (state.Reader, error) { return s.Stale(), nil }

func (s single) Stale() state.Reader { return s.Store.Snapshot() }

func (s single) Peers() ([]consensus.Peer, error) { return []consensus.Peer{{ID: "server"}}, nil }

func (s single) OtherServers() []string { return nil }

// server is a single server whose store serves RPC at addr.
type server struct {
	single
	*Store
	pool *rpc.Pool
	addr string
}

func newServer(t *testing.T) *server {
	t.Helper()
	s := &server{single: single{fsmtest.New()}, pool: rpc.NewPool(nil)}
	r, err := rpc.NewServer("127.0.0.1:0", nil, hclog.NewNullLogger())
	require.NoError(t, err)
	s.Store, err = New(Config{ID: "server", DataDir: t.TempDir(), Pool: s.pool, Logger: hclog.NewNullLogger()},
		s.single)
	require.NoError(t, err)
	s.Store.Register(r)
	s.addr = r.Addr().String()
	go r.Serve()
	t.Cleanup(func() {
		s.pool.Close()
		r.Close()
	})
	return s
}

// addImage stores data as the image "i" and returns its SHA-512.
func (s *server) addImage(t *testing.T, data string) string {
	t.Helper()
	w, err := s.Create(t.Context())
	require.NoError(t, err)
	_, err = io.WriteString(w, data)
	require.NoError(t, err)
	sums, err := w.Commit()
	require.NoError(t, err)
	require.NoError(t, fsmtest.Propose(s.single, images.ImageCreate, &images.ImageCreateRequest{
		Image: images.Image{ID: "i", Status: images.ImageActive, Size: sums.Size, SHA512: sums.SHA512}}))
	return sums.SHA512
}

// Only reports from the current session of a registered host, about an existing image, are
// accepted. Other hosts are then referred to the address that the host registered.
func TestHostsThatHaveAnImageAreNamed(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	sha := s.addImage(t, "some bytes")
	h, err := commands.HostRegister.Propose(t.Context(), s.single, &instances.HostRegisterRequest{Host: instances.Host{
		ID: "h", Name: "h", Zone: "nova", Session: "s", DriverHealthy: true, RPCAddr: "127.0.0.1:1"}})
	require.NoError(t, err)
	report := func(host structs.HostID, epoch uint64, sha string) error {
		_, err := rpc.Call[structs.Ack](t.Context(), s.pool, s.addr, "Blob.Fetched",
			&blobstream.BlobFetchedRequest{HostID: host, Epoch: epoch, SHA512: sha})
		return err
	}
	for _, err := range []error{report("h", h.Epoch+1, sha), report("unknown", 1, sha)} {
		require.True(t, structs.IsKind(err, structs.KindConflict), "%v", err)
	}
	for _, unknown := range []string{"", sha[:10], "none"} {
		err := report("h", h.Epoch, unknown)
		require.True(t, structs.IsKind(err, structs.KindNotFound), "%v", err)
	}
	require.Empty(t, s.handout.hosts)
	require.NoError(t, report("h", h.Epoch, sha))

	got, err := blobstream.Open(t.Context(), s.pool, s.addr, "Blob.Read",
		&blobstream.BlobRequest{SHA512: sha, Offset: 5, Host: true})
	require.NoError(t, err)
	data, err := io.ReadAll(got)
	require.NoError(t, err)
	require.NoError(t, got.Close())
	require.Equal(t, "bytes", string(data))
	require.EqualValues(t, 10, got.Size)
	require.EqualValues(t, 5, s.SentBytes())

	for range handoutFew {
		s.handout.admit(want(sha), s.hostAddr)
	}
	require.Equal(t, []string{"127.0.0.1:1"}, s.refusal(t, sha).Hosts)
	require.NoError(t, fsmtest.Propose(s.single, commands.HostStatus, &instances.HostStatusRequest{
		Changes: []instances.HostStatusChange{{HostID: "h", Epoch: h.Epoch, Status: instances.HostDown}}}))
	require.Nil(t, s.refusal(t, sha), "the only host that has the image is down")
}

// refusal requests an image as a host does. It returns the refusal, or nil if the server sends the
// image.
func (s *server) refusal(t *testing.T, sha string) *blobstream.Busy {
	t.Helper()
	r, err := blobstream.Open(t.Context(), s.pool, s.addr, "Blob.Read", want(sha))
	if err == nil {
		require.NoError(t, r.Close())
		return nil
	}
	var busy *blobstream.Busy
	require.ErrorAs(t, err, &busy)
	require.True(t, structs.IsKind(err, structs.KindUnavailable))
	return busy
}
