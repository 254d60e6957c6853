package cluster

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/rootkey"
	"github.com/kilonova-cloud/kilonova/nomadlike/rpc"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// RootKey returns this server's root key. Its serial is 0 until the server has that of the cluster.
func (s *Server) RootKey() rootkey.Key { return s.node.Keys().Root() }

// ensureRootKey brings the newest root key to all servers, and creates the first one.
func (s *Server) ensureRootKey(ctx context.Context, all []nomadlike.PeerStatus) error {
	if err := s.exchangeRootKeys(ctx, all); err != nil || s.node.Keys().Root().Serial > 0 {
		return err
	}
	return s.replaceRootKey(ctx, all)
}

// RotateRootKey gives a new root key to the servers that answer, and returns a survey after that. The
// leader brings it to the others when they return.
func (s *Server) RotateRootKey(ctx context.Context) ([]nomadlike.PeerStatus, error) {
	if _, err := s.Read(ctx); err != nil {
		return nil, err
	}
	all := s.Survey(ctx)
	err := s.exchangeRootKeys(ctx, all) // the new key must supersede all of theirs
	if err == nil {
		err = s.replaceRootKey(ctx, all)
	}
	if err != nil {
		return nil, structs.Errorf(structs.KindUnavailable, "the rotation is incomplete: %w", err)
	}
	return s.Survey(ctx), nil
}

func (s *Server) replaceRootKey(ctx context.Context, all []nomadlike.PeerStatus) error {
	if err := s.adoptRootKey(s.node.Keys().Root().Next()); err != nil {
		return err
	}
	return s.exchangeRootKeys(ctx, all)
}

// exchangeRootKeys calls each server that has another key. Both keep the newer one.
func (s *Server) exchangeRootKeys(ctx context.Context, all []nomadlike.PeerStatus) (errs error) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	for _, p := range all {
		own := s.node.Keys().Root()
		if p.ID == s.cfg.ID || p.Answer == nil || p.Answer.RootKey == own.String() {
			continue
		}
		newer, err := rpc.Call[rootkey.Key](ctx, s.pool, p.Addr, "Server.ExchangeRootKey", &own)
		if err == nil {
			err = s.adoptRootKey(*newer)
		}
		if err != nil {
			errs = errors.Join(errs, fmt.Errorf("cannot share the root key with %s: %w", p.Addr, err))
		}
	}
	return errs
}

func (s *Server) rpcExchangeRootKey(_ context.Context, key *rootkey.Key) (*rootkey.Key, error) {
	if err := s.adoptRootKey(*key); err != nil {
		return nil, err
	}
	return new(s.node.Keys().Root()), nil
}

func (s *Server) adoptRootKey(key rootkey.Key) error {
	old := s.node.Keys().Root().String()
	err := s.node.Keys().Adopt(key)
	if name := s.node.Keys().Root().String(); name != old {
		s.logger.Info("root key installed", "name", name)
	}
	return err
}
