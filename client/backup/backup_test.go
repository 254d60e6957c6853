package backup

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/drivers/fake"
	"github.com/kilonova-cloud/kilonova/internal/testtool"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
	"github.com/kilonova-cloud/kilonova/plugins/nbd"
)

// memory is a target with one backup.
type memory struct {
	mu     sync.Mutex
	saved  *backups.Result
	chunks map[backups.Sum][]byte
	calls  map[string]int
}

func (m *memory) Plan(context.Context, backups.Work) (*backups.Plan, error) {
	if m.saved != nil {
		return &backups.Plan{Machine: m.saved.Machine}, nil
	}
	return &backups.Plan{Machine: backups.Machine{Disks: []backups.Disk{{Name: "v"}}}}, nil
}

func (m *memory) Chunk(_ context.Context, _ backups.Work, method string,
	sum, data []byte) (*backups.Reply, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.calls[method]++
	if method == backups.MethodPut {
		m.chunks[sha256.Sum256(data)] = data
		return &backups.Reply{}, nil
	}
	data, has := m.chunks[backups.Sum(sum)]
	if !has && method != backups.MethodHas {
		return nil, errors.New("damaged")
	}
	return &backups.Reply{Has: has, Data: data}, nil
}

func (m *memory) Kept(context.Context, *backups.KeptRequest) (*backups.SessionReply, error) {
	return nil, errors.New("no host keeps a disk")
}

func (m *memory) Commit(_ context.Context, _ backups.Work, result *backups.Result) error {
	m.saved = result
	return nil
}

// guest is a stopped guest of the fake driver with the volume v.
type guest struct {
	*Mover
	t      *testing.T
	driver *fake.Driver
	spec   *driver.InstanceSpec
	target *memory
}

const oddSize = 3*backups.ChunkSize + 1024

func newGuest(t *testing.T) *guest {
	t.Parallel()
	g := &guest{t: t, driver: fake.New(nil), target: &memory{chunks: map[backups.Sum][]byte{}, calls: map[string]int{}}}
	require.NoError(t, g.driver.Configure(t.Context(), &driver.Configuration{}))
	t.Cleanup(func() { _ = g.driver.Close() })
	g.spec = &driver.InstanceSpec{VCPUs: 1, MemoryMiB: 64,
		InstanceRef: driver.InstanceRef{InstanceID: "11111111-1111-4111-8111-111111111111", OperationID: "a",
			Generation: 1},
		Volumes: []driver.Volume{{ID: "v", SizeBytes: oddSize, NBD: &driver.NBDVolume{Socket: "/none"}}}}
	_, err := g.driver.Create(t.Context(), g.spec)
	require.NoError(t, err)
	g.Mover = NewMover(g.driver, g.target)
	return g
}

// edit writes a text at each offset, and returns the content of the volume.
func (g *guest) edit(text string, offsets ...int64) (content []byte) {
	req := &driver.OpenDisksRequest{Spec: g.spec, Names: []string{"v"}, Write: true}
	require.NoError(g.t, g.driver.OpenDisks(g.t.Context(), req, func(ctx context.Context, o *driver.OpenedDisks) error {
		conn, err := nbd.Dial(ctx, o.Disks[0].Socket, o.Disks[0].Export)
		require.NoError(g.t, err)
		defer conn.Close()
		for _, offset := range offsets {
			require.NoError(g.t, conn.Write([]byte(text), offset))
		}
		content = make([]byte, conn.Size)
		return conn.Read(content, 0)
	}))
	return content
}

func TestOnlyChangedChunksTravel(t *testing.T) {
	g := newGuest(t)
	g.edit("first", 0, backups.ChunkSize+7, oddSize-5)
	require.NoError(t, g.Save(t.Context(), g.spec, false))
	require.Equal(t, 3, g.target.calls[backups.MethodPut], "the third chunk is zero")

	want := g.edit("second", 100)
	g.target.saved = nil
	require.NoError(t, g.Save(t.Context(), g.spec, false))
	require.Equal(t, 4, g.target.calls[backups.MethodPut])

	g.spec.Volumes[0].SizeBytes = 6 * backups.ChunkSize
	g.edit("later", 200, 2*backups.ChunkSize, oddSize+10, 5*backups.ChunkSize)
	require.NoError(t, g.Check(t.Context(), g.spec))
	require.NoError(t, g.Fill(t.Context(), g.spec))
	got := g.edit("")
	require.True(t, bytes.Equal(want, got[:oddSize]))
	require.True(t, isZero(got[oddSize:]))
	require.Equal(t, 1, g.target.calls[backups.MethodGet])
}

func TestCheckFindsWhatWouldBreakARestore(t *testing.T) {
	g := newGuest(t)
	g.edit("data", 0)
	require.NoError(t, g.Save(t.Context(), g.spec, false))
	clear(g.target.chunks)
	require.ErrorContains(t, g.Check(t.Context(), g.spec), "damaged")
	g.spec.Volumes[0].SizeBytes = backups.ChunkSize
	require.ErrorContains(t, g.Check(t.Context(), g.spec), "want at least")
}

func TestHolesAreNotRead(t *testing.T) {
	testtool.Need(t, "qemu-img")
	g := newGuest(t)
	g.edit("data", 2*backups.ChunkSize-2)
	g.spec.Volumes[0].SizeBytes = 1 << 40
	req := &driver.OpenDisksRequest{Spec: g.spec, Names: []string{"v"}}
	require.NoError(t, g.driver.OpenDisks(t.Context(), req, func(ctx context.Context, o *driver.OpenedDisks) error {
		require.Equal(t, []int64{1, 2}, allocated(ctx, o.Disks[0]))
		return nil
	}))
}

// idle opens no disks.
type idle struct{ driver.Driver }

func (idle) OpenDisks(ctx context.Context, _ *driver.OpenDisksRequest,
	use func(context.Context, *driver.OpenedDisks) error) error {
	return use(ctx, &driver.OpenedDisks{})
}

func TestDeadlineCountsTimeWithoutProgress(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		use := func(ctx context.Context, _ *driver.OpenedDisks, progress func()) error {
			for range 100 {
				time.Sleep(stallTime / 2)
				progress()
			}
			<-ctx.Done()
			return ctx.Err()
		}
		require.Equal(t, errStalled, NewMover(idle{}, nil).open(t.Context(), nil, &backups.Plan{}, use))
		require.Equal(t, 51*stallTime, time.Since(began))
	})
}
