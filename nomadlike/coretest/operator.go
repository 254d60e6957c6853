package coretest

import (
	"context"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Survey returns the peers of Info. Only the leader answers.
func (c *Core) Survey(context.Context) (all []nomadlike.PeerStatus) {
	for _, p := range c.Cluster().Peers {
		status := nomadlike.PeerStatus{Peer: p}
		if p.Leader {
			status.Answer = &structs.ServerIdentity{ID: p.ID, Applied: c.store.Index(),
				Format: uint32(fsm.FormatCurrent)}
		}
		all = append(all, status)
	}
	return all
}

// TransferLeadership does nothing.
func (c *Core) TransferLeadership(context.Context) error { return nil }

// CheckState returns Survey.
func (c *Core) CheckState(ctx context.Context) ([]nomadlike.PeerStatus, error) {
	return c.Survey(ctx), nil
}

// RotateRootKey returns Survey.
func (c *Core) RotateRootKey(ctx context.Context) ([]nomadlike.PeerStatus, error) {
	return c.Survey(ctx), nil
}
