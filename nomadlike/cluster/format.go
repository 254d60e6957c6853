package cluster

import (
	"context"
	"errors"
	"fmt"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// format returns the log format that the cluster uses, as far as this server knows.
func (s *Server) format() fsm.Format { return max(fsm.Format(s.usedFormat.Load()), fsm.FormatFirst) }

func (s *Server) formatCommitted(_ uint64, changes []state.Change) {
	for _, c := range changes {
		if cluster, ok := c.After.(*settings.ClusterSettings); ok {
			s.setFormat(cluster.Format)
		}
	}
}

// setFormat panics if this program is too old for the format, as fsm.Apply does at an unknown type.
func (s *Server) setFormat(f fsm.Format) {
	if f > fsm.FormatCurrent {
		panic(fmt.Sprintf("the cluster uses log format %d, this program knows %d: install the version of the leader",
			f, fsm.FormatCurrent))
	}
	s.usedFormat.Store(uint32(f))
}

// fit is fsm.Fit with the cluster's format. A server must call it before it forwards a command,
// because an older leader would commit fields that it does not know.
func (s *Server) fit(ctx context.Context, typ fsm.Type, body []byte) ([]byte, error) {
	if s.format() < fsm.FormatCurrent {
		if _, err := s.Read(ctx); err != nil { // this server may only lag behind
			return nil, err
		}
	}
	return fsm.Fit(s.format(), typ, body)
}

// requireRelease refuses a server or host that knows only formats from before the previous release.
func requireRelease(role, name string, knows fsm.Format) error {
	if knows >= fsm.FormatPrevious {
		return nil
	}
	return fsm.TooOld(role, name)
}

var errOldCluster = structs.Errorf(structs.KindUnavailable,
	"the cluster's log format is too old for this server: install %s on every server first", fsm.PreviousRelease)

// requireClusterFormat keeps this server from serving while it follows an older leader that has not
// reached fsm.FormatPrevious. r must be up to date.
func (s *Server) requireClusterFormat(r state.Reader) error {
	if settings.Reached(r, fsm.FormatPrevious) {
		return nil
	}
	s.oldClusterLogged.Do(func() { s.logger.Error("this server refuses requests", "error", errOldCluster) })
	return errOldCluster
}

// commonFormat returns the newest format that all servers can apply, or an error if one is too old. A
// voter that does not answer may return with the previous release.
func commonFormat(all []nomadlike.PeerStatus) (fsm.Format, error) {
	common := fsm.FormatCurrent
	for _, p := range all {
		if p.Answer != nil {
			knows := fsm.Format(p.Answer.Format)
			if err := requireRelease("server", p.Addr, knows); err != nil {
				return 0, err
			}
			common = min(common, knows)
		} else if p.Voter {
			common = min(common, fsm.FormatPrevious)
		}
	}
	return common, nil
}

// raiseOldFormat brings the data of an older release to fsm.FormatPrevious or a newer format. A new
// leader must do that before it proposes anything else.
//
// A silent minority does not delay it, because only a working leader can remove a lost server. An older
// server that returns stops at the new format.
func (s *Server) raiseOldFormat(ctx context.Context) error {
	if s.format() >= fsm.FormatPrevious {
		return nil
	}
	all := s.Survey(ctx)
	if !mostVotersAnswer(all) {
		return errors.New("cannot raise the log format of an older release: too few servers answer")
	}
	if err := s.raiseFormat(ctx, all); err != nil {
		return err
	}
	return s.requireClusterFormat(s.Stale()) // raiseFormat does nothing if the peers have changed
}

func mostVotersAnswer(all []nomadlike.PeerStatus) bool {
	voters, answers := 0, 0
	for _, p := range all {
		if !p.Voter {
			continue
		}
		voters++
		if p.Answer != nil {
			answers++
		}
	}
	return answers > voters/2
}

// raiseFormat makes the cluster use the newest format that all servers can apply.
func (s *Server) raiseFormat(ctx context.Context, all []nomadlike.PeerStatus) error {
	common, err := commonFormat(all)
	if err != nil || common <= s.format() {
		return err
	}
	return s.ifPeersAre(all, func() error {
		s.logger.Info("all servers are upgraded, raising the log format", "format", common)
		_, err := settings.FormatRaise.Propose(ctx, s.node, &settings.FormatRaiseRequest{Format: common})
		return err
	})
}
