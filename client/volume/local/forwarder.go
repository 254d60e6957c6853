package local

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"

	"github.com/kilonova-cloud/kilonova/client/volume/qsd"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// ensureForwarder connects the guests' socket to the host of the engine.
func (v *vol) ensureForwarder(ctx context.Context, l *volumes.Layout) error {
	s := v.run.get().Forwarder
	if s != nil && s.Generation == l.Generation && v.listens(forwarderDaemon) {
		return nil
	}
	return v.renewForwarder(ctx, l, true)
}

// renewForwarder asks the engine for a gateway. With keep, a running forwarder stays if its gateway
// still exists.
func (v *vol) renewForwarder(ctx context.Context, l *volumes.Layout, keep bool) error {
	r := request{Op: opAttach}
	old := v.run.get().Forwarder
	if keep = keep && old != nil && old.Peer == l.Engine && v.listens(forwarderDaemon); keep {
		r.Session = old.Endpoint.id()
	}
	// The engine may have to wait for a copy and for the servers.
	ctx, cancel := context.WithTimeout(ctx, 3*v.store.cfg.CopyTimeout)
	defer cancel()
	answer, err := v.ask(ctx, l, l.Engine, r)
	if err != nil {
		return err
	}
	s := &session{Peer: l.Engine, Generation: l.Generation, Endpoint: answer.Endpoint}
	if keep && s.Endpoint == old.Endpoint {
		return v.updateRun(func(r *runState) { r.Forwarder = s })
	}
	if err := s.Endpoint.check(ctx); err != nil {
		return err
	}
	if err := v.stopForwarder(); err != nil {
		return err
	}
	err = v.updateRun(func(r *runState) { r.Forwarder, r.Served, r.Listening, r.Unflushed = s, true, true, false })
	if err != nil {
		return err
	}
	c := v.command(forwarderDaemon)
	c.blockdev(rootNode, c.remote(s.Endpoint))
	c.serve(nil)
	c.export(string(v.id), rootNode, forward)
	v.openGate()
	return v.start(ctx, c, v.takeListener())
}

// stopForwarder makes the guests wait for the next daemon.
func (v *vol) stopForwarder() error {
	if err := v.holdSocket(); err != nil {
		return err
	}
	if err := v.kill(forwarderDaemon); err != nil {
		return err
	}
	return v.updateRun(func(r *runState) { r.Forwarder = nil })
}

// reattach replaces the forwarder, which learns the size of the volume only when it starts.
func (v *vol) reattach(ctx context.Context) error {
	defer v.frontWorker.wake()
	return v.withForwarder(ctx, false)
}

// withForwarder is renewForwarder for callers without the front. It does nothing without a forwarder.
func (v *vol) withForwarder(ctx context.Context, keep bool) error {
	return v.withFront(ctx, func(ctx context.Context, l *volumes.Layout) error {
		if r := v.run.get(); r.Forwarder == nil || r.Use == "" || l.Engine == v.host {
			return nil
		}
		return v.renewForwarder(ctx, l, keep)
	})
}

func gatewayDaemon(host structs.HostID) string { return gatewayPrefix + qsd.ShortHash(string(host)) }

// attach returns the gateway of a host. Unless the host's forwarder already has it, it is a new one.
func (v *vol) attach(ctx context.Context, host structs.HostID, r *request) (*response, error) {
	defer v.frontWorker.wake()
	answer := &response{}
	return answer, v.asEngine(ctx, func(ctx context.Context, l *volumes.Layout) error {
		if !slices.Contains(l.Hosts, host) {
			return v.outdated(r.Generation, l.Generation)
		}
		if err := r.confirm(); err != nil {
			return err
		}
		e, exists := v.run.get().Gateways[host]
		if !exists || e.id() != r.Session {
			if err := v.replaceGateway(l, host); err != nil {
				return err
			}
		}
		answer.Endpoint = v.run.get().Gateways[host]
		return v.converge(ctx, l)
	})
}

// replaceGateway ends the gateway of a host and records a new one, for converge to start.
func (v *vol) replaceGateway(l *volumes.Layout, host structs.HostID) error {
	if err := v.kill(gatewayDaemon(host)); err != nil {
		return err
	}
	e, listener, err := v.newEndpoint(l.Generation)
	if err != nil {
		return err
	}
	_ = listener.Close()
	return v.updateRun(func(r *runState) {
		if r.Gateways == nil {
			r.Gateways = map[structs.HostID]endpoint{}
		}
		r.Gateways[host] = e
	})
}

func (v *vol) detach(ctx context.Context, host structs.HostID, r *request) error {
	if e, exists := v.run.get().Gateways[host]; !exists || e.id() != r.Session {
		return nil
	}
	defer v.wake()
	return v.withFront(ctx, func(ctx context.Context, l *volumes.Layout) error {
		if v.run.get().Gateways[host].id() == r.Session {
			if err := v.endGateway(host); err != nil {
				return err
			}
		}
		return v.converge(ctx, l)
	})
}

func (v *vol) endGateway(host structs.HostID) error {
	if err := v.kill(gatewayDaemon(host)); err != nil {
		return err
	}
	return v.updateRun(func(r *runState) { delete(r.Gateways, host) })
}

// ensureGateways starts the gateways that are not running, with their recorded addresses and keys.
func (v *vol) ensureGateways(ctx context.Context) error {
	for host, e := range v.run.get().Gateways {
		if v.daemon(gatewayDaemon(host)).Running() {
			continue
		}
		listener, err := e.listen()
		if err != nil {
			// Another program has taken the port. The forwarder will ask for a new gateway.
			return errors.Join(err, v.endGateway(host))
		}
		if err := v.startGateway(ctx, host, e, listener); err != nil {
			return err
		}
	}
	return nil
}

func (v *vol) startGateway(ctx context.Context, host structs.HostID, e endpoint, listener *os.File) error {
	c := v.unprivilegedCommand(gatewayDaemon(host))
	// The engine may be one that a release without such users has started.
	if err := share(v.socket(), c.user, groupWrites); err != nil {
		return errors.Join(err, listener.Close())
	}
	dir, name := filepath.Split(v.socket())
	socket := filepath.Join(c.grant(dir, keepMode), name) // by its folder, because each engine has a new one
	c.blockdev(rootNode, nbdClient(node{"type": "unix", "path": socket}, gatewayExport))
	c.serve(&e)
	c.export(e.Export, rootNode, forward)
	return v.start(ctx, c, listener)
}
