package backup

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
	"github.com/kilonova-cloud/kilonova/plugins/nbd"
)

// ServeKept answers a request about the disks of a kept orphan, and opens them if they are closed. The guest is off
// for good, so every opening shows the same data. The disks close when they are idle, or when lifetime ends.
func (m *Mover) ServeKept(ctx, lifetime context.Context, req *backups.SessionRequest) (*backups.SessionReply, error) {
	serve := func() (*backups.SessionReply, error) {
		s, err := m.keptSession(ctx, lifetime, req)
		if err != nil {
			return nil, err
		}
		req.Session = s.id
		return m.Serve(ctx, req)
	}
	reply, err := serve()
	if errors.Is(err, backups.ErrSessionEnded) { // the disks were just closing
		return serve()
	}
	return reply, err
}

func (m *Mover) keptSession(ctx, lifetime context.Context, req *backups.SessionRequest) (*session, error) {
	// A second opening would end the first.
	m.openingKept.Lock()
	defer m.openingKept.Unlock()
	if found, ok := m.sessions.Load(req.OperationID); ok {
		return found.(*session), nil
	}
	g := req.Kept
	spec := &driver.InstanceSpec{RootGiB: g.RootGiB, ExtraSpecs: g.ExtraSpecs, ImageProperties: g.ImageProps,
		Key: g.Key}
	spec.InstanceRef = driver.InstanceRef{InstanceID: string(g.InstanceID), OperationID: string(req.OperationID),
		Generation: g.Generation}
	for _, gib := range g.EphemeralGiB {
		spec.EphemeralGiB += gib
		spec.EphemeralDisks = append(spec.EphemeralDisks, driver.EphemeralDisk{GiB: gib})
	}
	opened, ended := make(chan *session, 1), make(chan error, 1)
	go func() {
		_, err := m.runSession(lifetime, &driver.OpenDisksRequest{Spec: spec, Names: g.Disks}, opened)
		ended <- cmp.Or[error](err, backups.ErrSessionEnded)
	}()
	select {
	case s := <-opened:
		return s, nil
	case err := <-ended:
		return nil, err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// FillFromKept makes a volume equal to the kept disk that its job names. The rest of a larger volume becomes zero.
func (m *Mover) FillFromKept(ctx context.Context, work backups.Work, export Export) error {
	source, err := m.servers.Kept(ctx, &backups.KeptRequest{Work: work, Verb: backups.VerbMap})
	if err != nil {
		return err
	}
	filled := maps.Collect(source.Chunks.All())
	plan := &backups.Plan{Disks: source.Result.Disks}
	return export.write(ctx, plan, func(ctx context.Context, opened *driver.OpenedDisks, progress func()) error {
		if err := checkSizes(plan, opened); err != nil {
			return err
		}
		indexes := slices.AppendSeq(allocated(ctx, opened.Disks[0]), maps.Keys(filled))
		slices.Sort(indexes)
		copyChunk := func(ctx context.Context, conn *nbd.Conn, c *chunk) (err error) {
			defer progress()
			reply := &backups.SessionReply{}
			if _, has := filled[c.index]; has {
				reply, err = m.servers.Kept(ctx,
					&backups.KeptRequest{Work: work, Verb: backups.VerbRead, Index: c.index})
			}
			if err != nil {
				return err
			}
			return c.replace(conn, reply.Data)
		}
		return eachChunk(ctx, opened.Disks[0], slices.Compact(indexes), copyChunk)
	})
}

// replace gives a chunk that was read from conn the content data, followed by zeros. Zeros take no space.
func (c *chunk) replace(conn *nbd.Conn, data []byte) error {
	offset := c.index * backups.ChunkSize
	switch {
	case !isZero(data):
		clear(c.data[copy(c.data, data):])
		return conn.Write(c.data, offset)
	case !c.zero():
		return conn.Zero(offset, int64(len(c.data)))
	}
	return nil
}
