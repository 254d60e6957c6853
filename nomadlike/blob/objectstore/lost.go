package objectstore

import (
	"context"
	"errors"
	"io"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/objects"
	"github.com/kilonova-cloud/kilonova/nomadlike/gauges"
	"github.com/kilonova-cloud/kilonova/nomadlike/rpc"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// lostPerMessage keeps a message of Object.Lost within the limits of RPC.
const lostPerMessage = 10_000

var metricLost = gauges.New("objects_lost", "Objects and parts in this server's share whose data no server has.")

// Metrics is a gauges.Collector.
func (s *Store) Metrics(set gauges.Set) {
	if p := s.progress.Load(); p != nil {
		set(metricLost, float64(len(p.lost)))
	}
}

// LostObject is a version of an object of which no server has all data.
type LostObject struct {
	Bucket *objects.Bucket
	*objects.Object
}

// Lost returns the objects for which a repair has found no data, by bucket and key. Each voter knows only its
// own share, so the result is KindUnavailable if one does not answer.
func (s *Store) Lost(ctx context.Context) (all []LostObject, err error) {
	lost := map[objects.BlobID]bool{}
	for _, p := range s.voters() {
		ids, err := s.lostOn(ctx, p)
		if err != nil {
			return nil, structs.Errorf(structs.KindUnavailable, "cannot ask server %s for lost objects: %w", p.ID, err)
		}
		for _, id := range ids {
			lost[id] = true
		}
	}
	r, err := s.cluster.Read(ctx)
	if err != nil || len(lost) == 0 {
		return nil, err
	}
	for b := range objects.Buckets(r) {
		for o := range state.Until(ctx, objects.VersionsFrom(r, b, "")) {
			if slices.ContainsFunc(o.Pieces, func(p objects.Piece) bool { return lost[p.Blob] }) {
				all = append(all, LostObject{b, o})
			}
		}
	}
	return all, state.Interrupted(ctx)
}

func (s *Store) lostHere() ([]objects.BlobID, error) {
	p := s.progress.Load()
	if p == nil {
		return nil, structs.Errorf(structs.KindUnavailable, "it has not checked its files yet")
	}
	return p.lost, nil
}

func (s *Store) lostOn(ctx context.Context, p nomadlike.Peer) (all []objects.BlobID, err error) {
	if p.ID == s.cfg.ID {
		return s.lostHere()
	}
	ctx, cancel := context.WithTimeout(ctx, stallTimeout)
	defer cancel()
	stream, err := s.cfg.Pool.OpenStream(ctx, p.Addr, "Object.Lost")
	if err != nil {
		return nil, err
	}
	defer stream.Close()
	for {
		var part []objects.BlobID
		if err := stream.Recv(&part); errors.Is(err, io.EOF) {
			return all, nil
		} else if err != nil {
			return nil, err
		}
		all = append(all, part...)
	}
}

func (s *Store) rpcLost(_ context.Context, stream rpc.Stream) error {
	lost, err := s.lostHere()
	if err != nil {
		return err
	}
	for part := range slices.Chunk(lost, lostPerMessage) {
		if err := stream.Send(&part); err != nil {
			return err
		}
	}
	return nil
}
