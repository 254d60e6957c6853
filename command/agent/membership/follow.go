package membership

import (
	"context"
	"errors"
	"slices"

	"github.com/kilonova-cloud/kilonova/internal/wait"
	"github.com/kilonova-cloud/kilonova/nomadlike/rpc"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// view is what the server process of a split agent knows about the other machines.
type view struct {
	Known    []string `codec:"known"`
	Answered string   `codec:"answered"`
	Gossiped []string `codec:"gossiped"`
	Machines []string `codec:"machines"`
}

// rpcView is Member.View.
func (m *Member) rpcView(context.Context, *structs.Ack) (*view, error) {
	v := &view{Gossiped: m.Gossiped(), Machines: m.Machines()}
	v.Known, v.Answered = m.known()
	return v, nil
}

// Follow replaces Register, SetGossip and Run in the client process of a split agent, which has no gossip and writes
// no files. Until its context ends, the result takes over the servers and the certificate that the server process
// at the address server keeps.
func (m *Member) Follow(pool *rpc.Pool, server string) func(context.Context) {
	m.pool = pool
	if !slices.Contains(m.servers, server) {
		m.servers = append(m.servers, server)
	}
	return func(ctx context.Context) {
		for logged := ""; ; {
			switch err := errors.Join(m.reloadIfDue(), m.takeView(ctx, server)); {
			case err == nil:
				logged = ""
			case err.Error() != logged && ctx.Err() == nil:
				logged = err.Error()
				m.cfg.Logger.Warn("cannot follow the server process of this agent, retrying", "error", err)
			}
			if !wait.Sleep(ctx, syncPause) {
				return
			}
		}
	}
}

func (m *Member) reloadIfDue() error {
	if !m.renewalDue() {
		return nil
	}
	return m.cfg.Renewed()
}

func (m *Member) takeView(ctx context.Context, server string) error {
	v, err := call[view](ctx, m.pool, server, "Member.View", &structs.Ack{})
	m.mu.Lock()
	defer m.mu.Unlock()
	if err != nil {
		m.heard = nil // Servers then has all known ones
		return err
	}
	m.servers, m.answered = append(v.Known, server), v.Answered
	m.heard = append(v.Gossiped, server)
	m.machines = v.Machines
	return nil
}
