// Package backup moves the disks of a guest to the servers in chunks, and back. The driver opens the disks, and
// the servers have the target with its keys.
package backup

import (
	"context"
	"crypto/sha256"
	"errors"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/kilonova-cloud/kilonova/internal/wait"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
	"github.com/kilonova-cloud/kilonova/plugins/nbd"
)

// Servers makes the calls of package backups for work of this host. Each call has a time limit.
type Servers interface {
	Plan(ctx context.Context, work backups.Work) (*backups.Plan, error)
	// Chunk calls a method that returns a backups.Reply. The caller must not change data afterwards.
	Chunk(ctx context.Context, work backups.Work, method string, sum, data []byte) (*backups.Reply, error)
	Commit(ctx context.Context, work backups.Work, result *backups.Result) error
	Kept(ctx context.Context, req *backups.KeptRequest) (*backups.SessionReply, error)
}

// Mover executes the backups and restores of one host. It is safe for concurrent use.
type Mover struct {
	driver  driver.Driver
	servers Servers
	saving  chan struct{} // has an element while a backup runs, because two would share the scratch disk
	// offering is the same for exports. It is apart, so that a slow reader holds up no backup.
	offering chan struct{}

	sessions    sync.Map // of exports and imports, by operation id
	openingKept sync.Mutex
}

// NewMover returns the mover for a host's driver. One for volumes alone needs no driver.
func NewMover(d driver.Driver, s Servers) *Mover {
	return &Mover{driver: d, servers: s, saving: make(chan struct{}, 1), offering: make(chan struct{}, 1)}
}

// Save sends the chunks that the target lacks, and has the servers write the manifest. quiesce makes it fail if a
// running guest cannot be frozen.
func (m *Mover) Save(ctx context.Context, spec *driver.InstanceSpec, quiesce bool) error {
	return m.save(ctx, workOf(spec), func(ctx context.Context, plan *backups.Plan, use useFunc) error {
		req := &driver.OpenDisksRequest{Spec: spec, Quiesce: quiesce}
		for _, d := range plan.Disks {
			req.Names = append(req.Names, d.Name)
		}
		return m.open(ctx, req, plan, use)
	})
}

func workOf(spec *driver.InstanceSpec) backups.Work {
	return backups.Work{OperationID: structs.OperationID(spec.OperationID)}
}

// useFunc works with open disks, and calls progress after each chunk.
type useFunc = func(ctx context.Context, opened *driver.OpenedDisks, progress func()) error

func (m *Mover) save(ctx context.Context, work backups.Work,
	open func(context.Context, *backups.Plan, useFunc) error) error {
	select {
	case m.saving <- struct{}{}:
		defer func() { <-m.saving }()
	case <-ctx.Done():
		return ctx.Err()
	}
	plan, err := m.awaitPlan(ctx, work)
	if err != nil || len(plan.Disks) == 0 { // an earlier attempt has written the manifest
		return err
	}
	s := &sender{servers: m.servers, work: work, limit: rate.NewLimiter(rate.Inf, 0)}
	if plan.Rate > 0 {
		s.limit = rate.NewLimiter(rate.Limit(plan.Rate), backups.ChunkSize)
	}
	result := &backups.Result{}
	err = open(ctx, plan, func(ctx context.Context, opened *driver.OpenedDisks, progress func()) error {
		result.Running, result.Frozen = opened.Running, opened.Frozen
		result.UEFIVariables, result.TPMState = opened.Firmware.UEFIVariables, opened.Firmware.TPMState
		for _, d := range opened.Disks {
			chunks, err := s.sendDisk(ctx, d, progress)
			if err != nil {
				return err
			}
			result.Disks = append(result.Disks, backups.Disk{Name: d.Name, Size: d.Size, Chunks: chunks})
		}
		return nil
	})
	if err != nil {
		return err
	}
	// Only after its return has the driver confirmed that the exports were valid to the end.
	return m.servers.Commit(ctx, work, result)
}

// awaitPlan waits for the end of a prune.
func (m *Mover) awaitPlan(ctx context.Context, work backups.Work) (plan *backups.Plan, err error) {
	err = wait.Poll(ctx, wait.Backoff{Min: 50 * time.Millisecond, Max: 5 * time.Second}, func() (bool, error) {
		plan, err = m.servers.Plan(ctx, work)
		return err == nil && !plan.Wait, err
	})
	return plan, err
}

const (
	// stallTime ends a transfer that has not finished a chunk for that long.
	stallTime = 10 * time.Minute
	// openTimePerGiB is added for the first chunk, because the driver may copy the disks before it exports them.
	openTimePerGiB = 2 * time.Minute
)

var errStalled = structs.Errorf(structs.KindTimeout, "the transfer has made no progress for %s", stallTime)

// open calls use with the open disks of a guest.
func (m *Mover) open(ctx context.Context, req *driver.OpenDisksRequest, plan *backups.Plan, use useFunc) error {
	opener, ok := m.driver.(driver.DiskOpener)
	if !ok {
		return structs.Errorf(structs.KindNotSupported, "the driver cannot open the disks of guests")
	}
	return watch(ctx, plan, use, func(ctx context.Context, use func(context.Context, *driver.OpenedDisks) error) error {
		return opener.OpenDisks(ctx, req, use)
	})
}

// watch calls use through open, and ends it if it does not call progress in time.
func watch(ctx context.Context, plan *backups.Plan, use useFunc,
	open func(context.Context, func(context.Context, *driver.OpenedDisks) error) error) error {
	first := stallTime
	for _, d := range plan.Disks {
		first += time.Duration(d.Size>>30) * openTimePerGiB
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	watchdog := time.AfterFunc(first, func() { cancel(errStalled) })
	defer watchdog.Stop()
	progress := func() { watchdog.Reset(stallTime) }
	err := open(ctx, func(ctx context.Context, opened *driver.OpenedDisks) error {
		progress()
		return use(ctx, opened, progress)
	})
	if err != nil && errors.Is(context.Cause(ctx), errStalled) {
		return errStalled
	}
	return err
}

// sender sends the chunks of one backup.
type sender struct {
	servers Servers
	work    backups.Work
	limit   *rate.Limiter
}

// sendDisk returns the chunks of a disk when the target has them all.
func (s *sender) sendDisk(ctx context.Context, d driver.OpenedDisk, progress func()) (backups.Chunks, error) {
	var mu sync.Mutex
	sums := map[int64]backups.Sum{}
	err := eachChunk(ctx, d, allocated(ctx, d), func(ctx context.Context, _ *nbd.Conn, c *chunk) error {
		defer progress()
		if c.zero() {
			return nil
		}
		sum := sha256.Sum256(c.data)
		mu.Lock()
		sums[c.index] = sum
		mu.Unlock()
		return s.send(ctx, c, sum)
	})
	var chunks backups.Chunks
	for index := range chunksIn(d.Size) {
		if sum, ok := sums[index]; ok {
			chunks = chunks.Add(index, sum)
		}
	}
	return chunks, err
}

func (s *sender) send(ctx context.Context, c *chunk, sum backups.Sum) error {
	reply, err := s.servers.Chunk(ctx, s.work, backups.MethodHas, sum[:], nil)
	if err != nil || reply.Has {
		return err
	}
	if err := s.limit.WaitN(ctx, len(c.data)); err != nil {
		return err
	}
	_, err = s.servers.Chunk(ctx, s.work, backups.MethodPut, nil, c.take())
	return err
}
