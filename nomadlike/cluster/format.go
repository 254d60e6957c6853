package cluster

import (
	"context"
	"fmt"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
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

// mayDump is consensus.Config.MayDump.
func mayDump(r state.Reader) bool { return settings.Reached(r, fsm.FormatDumps) }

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

func formatOf(server *structs.ServerIdentity) fsm.Format {
	return max(fsm.Format(server.Format), fsm.FormatFirst)
}

// commonFormat returns the newest format that all servers can apply. A voter that does not answer
// may return with any version.
func commonFormat(all []nomadlike.PeerStatus) fsm.Format {
	common := fsm.FormatCurrent
	for _, p := range all {
		if p.Answer != nil {
			common = min(common, formatOf(p.Answer))
		} else if p.Voter {
			return fsm.FormatFirst
		}
	}
	return common
}

// raiseFormat makes the cluster use the newest format that all servers can apply.
func (s *Server) raiseFormat(ctx context.Context, all []nomadlike.PeerStatus) error {
	common := commonFormat(all)
	if common <= s.format() {
		return nil
	}
	return s.ifPeersAre(all, func() error {
		s.logger.Info("all servers are upgraded, raising the log format", "format", common)
		_, err := settings.FormatRaise.Propose(ctx, s.node, &settings.FormatRaiseRequest{Format: common})
		return err
	})
}

// formatRecorded reports whether a host's record has what its client can do. A client that was
// upgraded before the servers must register again, because the old format has dropped its new fields.
func formatRecorded(r state.Reader, h *instances.Host, b instances.HostBeat) bool {
	if b.ChecksDropped && settings.Reached(r, fsm.FormatChecks) {
		return false
	}
	return h.Format >= b.Format || !settings.Reached(r, fsm.FormatGuests)
}
