package local

import (
	"bytes"
	"cmp"
	"context"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/client/volume/qemuimg"
	"github.com/kilonova-cloud/kilonova/client/volume/storetest"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/diskspace"
)

// request sends a request in the name of a host, and returns the first answer with the connection.
func (l *lab) request(from, to structs.HostID, r request) (*response, net.Conn) {
	l.t.Helper()
	conn, err := l.cluster.Dial(l.t.Context(), from, to)
	require.NoError(l.t, err)
	l.t.Cleanup(func() { _ = conn.Close() })
	if r.Volume == "" {
		r.Volume = l.ID
	}
	require.NoError(l.t, send(conn, &r))
	answer := &response{}
	require.NoError(l.t, receive(conn, answer))
	return answer, conn
}

// confirmed is request for a sender that still waits. It returns the kind of the error.
func (l *lab) confirmed(from, to structs.HostID, r request) string {
	l.t.Helper()
	answer, conn := l.request(from, to, r)
	if answer.Confirm {
		_, err := conn.Write([]byte{1})
		require.NoError(l.t, err)
		answer = &response{}
		require.NoError(l.t, receive(conn, answer))
	}
	_ = conn.Close()
	if answer.Err == nil {
		return "accepted"
	}
	return answer.Err.Kind.String()
}

func TestPeersGetOnlyWhatTheLayoutAllows(t *testing.T) {
	t.Parallel()
	l := newLab(t, nil, "a", "b")
	disk := l.Attach("a")
	storetest.Fill(t, disk, 0, 1)
	g := l.Layout().Generation
	for _, o := range []op{opStatus, opOpen, opMark, opFreeze, opForget, opRevert, opGrow, opPull, opReattach} {
		require.Equal(t, "forbidden", l.confirmed("c", "b", request{Op: o, Generation: g}), o)
		require.Equal(t, "forbidden", l.confirmed("b", "a", request{Op: o, Generation: g}), o)
		require.Equal(t, "conflict", l.confirmed("a", "b", request{Op: o, Generation: g - 1}), o)
		require.Equal(t, "conflict", l.confirmed("a", "b", request{Op: o, Generation: g + 1}), o)
		require.Equal(t, "not found", l.confirmed("a", "c", request{Op: o, Generation: g}), o)
	}
	for _, o := range []op{opAttach, opFence, opRead} {
		require.Equal(t, "forbidden", l.confirmed("c", "a", request{Op: o, Generation: g}), o)
	}
	require.Equal(t, "forbidden", l.confirmed("b", "a", request{Op: opAttach, Generation: g}))
	require.Equal(t, "invalid", l.confirmed("a", "b", request{Op: opStatus, Volume: "../b-run", Generation: g}))
	// Not even the engine can have a copy that is in sync replaced.
	require.Equal(t, "conflict", l.confirmed("a", "b", request{Op: opPull, From: "a", Generation: g}))

	// Closing ends nothing that another host has opened.
	l.confirmed("c", "b", request{Op: opClose, Settled: true})
	require.True(t, l.daemon("b", replicaDaemon).Running())
	l.cluster.AllowRead("c", l.ID)
	require.Equal(t, structs.KindNotSupported.String(), l.confirmed("c", "a", request{Op: opRead, Generation: g}),
		"a release before 0.2.0")
	require.Equal(t, "accepted", l.confirmed("c", "a", request{Op: opRead, Generation: g, Subclusters: true}))
	storetest.Expect(t, disk, 0, 1)
	require.Equal(t, g, l.Layout().Generation)
}

func TestLateRequestChangesNothing(t *testing.T) {
	t.Parallel()
	l := newLab(t, nil, "a", "b")
	answer, conn := l.request("a", "b", request{Op: opFreeze, Snapshot: "late", Generation: l.Layout().Generation})
	require.True(t, answer.Confirm)
	require.NoError(t, conn.Close())
	require.True(t, structs.IsKind(l.Try("b", storetest.Export("late")), structs.KindNotFound))
}

func TestPortsNeedTheKeyOfThePresentEngine(t *testing.T) {
	t.Parallel()
	l := newLab(t, nil, "a", "b")
	l.Attach("a")
	b := l.cluster.Store("b").(labStore).volumes[l.ID]
	old := b.run.get().Replica.Endpoint
	l.Must("", storetest.Snapshot("replaces the engine"))
	present := b.run.get().Replica.Endpoint

	connect := func(key string) error {
		c, e := b.command(b.store.tempName()), present
		e.Key = cmp.Or(key, e.Key)
		n := c.remote(e)
		delete(n, "open-timeout")
		if key == "" {
			delete(n, "tls-creds")
		}
		c.blockdev(rootNode, n)
		listener, err := (&endpoint{Address: "127.0.0.1:0"}).listen()
		require.NoError(t, err)
		defer func() { require.NoError(t, b.kill(filepath.Base(string(c.daemon)))) }()
		return b.start(t.Context(), c, listener)
	}
	require.NoError(t, connect(present.Key))
	require.ErrorContains(t, connect(old.Key), "TLS")
	require.ErrorContains(t, connect(""), "TLS")
}

// receiveLayer downloads a file as a layer of a disk of 1 GiB.
func receiveLayer(t *testing.T, data []byte) (path string, err error) {
	return receiveAs(t, layerInfo{Length: int64(len(data))}, data)
}

func receiveAs(t *testing.T, info layerInfo, data []byte) (path string, err error) {
	s := &Store{space: func() (diskspace.Space, error) { return diskspace.Space{Free: 100 * gib}, nil }}
	d := &download{store: s, data: bytes.NewReader(data), size: gib, watchdog: time.NewTimer(time.Hour)}
	return d.next(t.Context(), info, t.TempDir(), true)
}

func TestReceivedLayersCannotNameOtherFiles(t *testing.T) {
	t.Parallel()
	needQEMU(t)
	secret := filepath.Join(t.TempDir(), "secret")
	require.NoError(t, os.WriteFile(secret, bytes.Repeat([]byte{1}, mib), 0o600))
	layer := func(options, size string) []byte {
		path := filepath.Join(t.TempDir(), "sent")
		require.NoError(t, exec.Command(qemuimg.Program, "create", "-f", "qcow2", "-o", options, path, size).Run())
		data, err := os.ReadFile(path)
		require.NoError(t, err)
		return data
	}
	path, err := receiveLayer(t, layer("backing_fmt=raw,backing_file="+secret, "1G"))
	require.NoError(t, err)
	require.NoError(t, qemuIO(path, "read -P 0 0 4096"))

	for _, data := range [][]byte{layer("data_file="+secret, "1G"), layer("compat=v3", "2G"), []byte("raw")} {
		_, err := receiveLayer(t, data)
		require.True(t, structs.IsKind(err, structs.KindInvalid), err)
	}
}

// replay is a connection that reads fixed bytes.
type replay struct {
	net.Conn
	data io.Reader
}

func (r replay) Read(p []byte) (int, error) { return r.data.Read(p) }
func (replay) Write(p []byte) (int, error)  { return len(p), nil }
func (replay) Close() error                 { return nil }

// FuzzServe checks that a host without a right to any volume cannot leave anything behind.
func FuzzServe(f *testing.F) {
	cluster := storetest.NewCluster(f, open(f, func(c *Config) { c.Logger = nil }), "a")
	for _, o := range []op{opOpen, opClose, opAttach, opDetach, opRead, opPull} {
		var seed bytes.Buffer
		require.NoError(f, send(&seed, &request{Op: o, Volume: "v", Generation: 1, Settled: true}))
		f.Add(append(seed.Bytes(), 1))
	}
	s := cluster.Store("a").(*Store)
	f.Fuzz(func(t *testing.T, data []byte) {
		s.Serve(context.Background(), "stranger", replay{data: bytes.NewReader(data)})
		found, err := s.List(t.Context())
		require.NoError(t, err)
		require.Empty(t, found)
	})
}
