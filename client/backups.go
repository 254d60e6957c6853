package client

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/kilonova-cloud/kilonova/client/runner"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/nomadlike/rpc"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// targetTimeout limits a call about a backup, which waits for the target.
const targetTimeout = 5 * time.Minute

// diskSession serves Client.DiskSession.
func (c *Client) diskSession(ctx context.Context, req *backups.SessionRequest) (*backups.SessionReply, error) {
	h, err := c.hostOf(req.HostID)
	if err != nil {
		return nil, err
	}
	h.mu.Lock()
	mover := h.mover
	h.mu.Unlock()
	if mover == nil {
		return nil, structs.Errorf(structs.KindUnavailable, "the host has no driver yet")
	}
	if req.Kept != nil {
		reply, err := mover.ServeKept(ctx, h.ctx, req)
		return reply, runner.Translate(err)
	}
	return mover.Serve(ctx, req)
}

// backupServers implements backup.Servers.
type backupServers struct {
	h *Host
	// last is the server that has answered last. It is asked first, because others may lack the target.
	last atomic.Pointer[string]
}

// try calls f with one server after the other, until one can answer.
func (b *backupServers) try(ctx context.Context, f func(ctx context.Context, addr string) error) error {
	servers := slices.Clone(b.h.c.servers())
	if last := b.last.Load(); last != nil && slices.Contains(servers, *last) {
		i := slices.Index(servers, *last)
		servers[0], servers[i] = servers[i], servers[0]
	}
	var failure error
	for _, addr := range servers {
		call, cancel := context.WithTimeout(ctx, targetTimeout)
		err := f(call, addr)
		cancel()
		if err == nil {
			b.last.Store(&addr)
			return nil
		}
		// A server without the target says so with KindNotSupported. The error of one that has it says more.
		lacks := structs.IsKind(err, structs.KindNotSupported)
		if ctx.Err() != nil || (!lacks && !transient(err)) {
			return err
		}
		if failure == nil || !lacks {
			failure = err
		}
	}
	if failure == nil {
		return structs.Errorf(structs.KindUnavailable, "no server is known yet")
	}
	return failure
}

func askServers[Resp any](ctx context.Context, b *backupServers, method string,
	req *backups.Request) (resp *Resp, err error) {
	req.HostID = b.h.cfg.ID
	err = b.try(ctx, func(ctx context.Context, addr string) error {
		resp, err = rpc.Call[Resp](ctx, b.h.c.cfg.Pool, addr, method, req)
		return err
	})
	return resp, err
}

func (b *backupServers) Plan(ctx context.Context, work backups.Work) (*backups.Plan, error) {
	return askServers[backups.Plan](ctx, b, backups.MethodPlan, &backups.Request{Work: work})
}

func (b *backupServers) Chunk(ctx context.Context, work backups.Work, method string,
	sum, data []byte) (*backups.Reply, error) {
	return askServers[backups.Reply](ctx, b, method, &backups.Request{Work: work, Sum: sum, Data: data})
}

func (b *backupServers) Kept(ctx context.Context, req *backups.KeptRequest) (reply *backups.SessionReply, err error) {
	req.HostID = b.h.cfg.ID
	err = b.try(ctx, func(ctx context.Context, addr string) error {
		reply, err = rpc.Call[backups.SessionReply](ctx, b.h.c.cfg.Pool, addr, backups.MethodKept, req)
		return err
	})
	return reply, err
}

func (b *backupServers) Commit(ctx context.Context, work backups.Work, result *backups.Result) error {
	encoded, err := structs.Encode(result)
	if err != nil {
		return err
	}
	parts := append(slices.Collect(slices.Chunk(encoded, backups.ChunkSize)), nil)
	return b.try(ctx, func(ctx context.Context, addr string) error {
		stream, err := b.h.c.cfg.Pool.OpenStream(ctx, addr, backups.MethodCommit)
		if err != nil {
			return err
		}
		defer stream.Close()
		for _, part := range parts {
			if stream.Send(&backups.Request{HostID: b.h.cfg.ID, Work: work, Data: part}) != nil {
				break // Recv has the reason
			}
		}
		return stream.Recv(&structs.Ack{})
	})
}
