package shared

import (
	"context"
	"errors"
	"time"

	"github.com/kilonova-cloud/kilonova/internal/sharedfs"
	"github.com/kilonova-cloud/kilonova/internal/wait"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/nbd"
)

const (
	// aliveInterval is the time between two checks that a daemon runs.
	aliveInterval = 250 * time.Millisecond
	// repairTimeout limits one check or replacement of a daemon.
	repairTimeout = time.Minute
)

// watch starts the goroutine that looks after the daemon of a connected volume, unless it runs.
func (s *Store) watch(id structs.VolumeID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.watched[id] && s.ctx.Err() == nil {
		s.watched[id] = true
		s.running.Go(func() { s.runWatcher(id) })
	}
}

// stillWatched returns the connection of a volume. For a disconnected volume it returns nil, and records
// that the watcher has ended.
func (s *Store) stillWatched(id structs.VolumeID) *connection {
	s.mu.Lock()
	defer s.mu.Unlock()
	c, err := s.connection(id)
	if err != nil {
		s.cfg.Logger.Error("cannot read the connection of a volume", "volume_id", id, "error", err)
	}
	if c == nil {
		delete(s.watched, id)
	}
	return c
}

func (s *Store) runWatcher(id structs.VolumeID) {
	polled, logged := time.Now(), ""
	for pause := aliveInterval; wait.Sleep(s.ctx, pause); {
		c := s.stillWatched(id)
		if c == nil {
			return
		}
		if c.Claim != "" && s.daemon(string(id)).Running() && time.Since(polled) < s.cfg.PollInterval {
			continue
		}
		err := s.check(c)
		polled, pause = time.Now(), aliveInterval
		if err == nil || s.ctx.Err() != nil {
			logged = ""
			continue
		}
		if pause = s.cfg.PollInterval; logged != err.Error() {
			logged = err.Error()
			s.cfg.Logger.Warn("cannot check or replace the daemon of a volume, retrying", "volume_id", id, "error", err)
		}
	}
}

// check repairs a connection unless it is known to be in order.
func (s *Store) check(c *connection) error {
	l := &c.Layout
	works := false
	for range 3 { // the beginning and the end of a hold each make one probe fail
		works = works || c.Claim != "" && s.probe(l.ID) == nil
	}
	if works && !s.cfg.PollAlways && l.Engine == s.cfg.HostID {
		return nil
	}
	ctx, cancel := context.WithTimeout(s.ctx, repairTimeout)
	defer cancel()
	repair := func(ctx context.Context) error {
		if works {
			return s.repair(ctx, l.ID, "")
		}
		return s.repair(ctx, l.ID, c.Claim)
	}
	err := s.call(ctx, l, repair)
	if errors.Is(err, sharedfs.ErrUnsafe) { // a host that was left out must still give way
		return s.bounded(ctx, repair)
	}
	return err
}

// probe reads through the daemon of a volume. That fails if the storage has evicted the daemon, for
// example after the host's lease has expired. It has no timeout, because each abandoned request would
// stay in the daemon until the storage answers.
func (s *Store) probe(id structs.VolumeID) error {
	conn, err := nbd.Dial(s.ctx, s.socket(string(id)), string(id))
	if err != nil {
		return err
	}
	defer conn.Close()
	return conn.Read(make([]byte, 4096), 0)
}

// repair brings the daemon of a connected volume in line with the storage. It ends the connection if
// the host was left out. It replaces a daemon that is dead, shows an old size, or has the failed claim.
// It does not fence, because a host that stays must not depend on the eviction of another.
func (s *Store) repair(ctx context.Context, id structs.VolumeID, failed string) error {
	unlock, err := s.connecting.lock(ctx, id)
	if err != nil {
		return err
	}
	defer unlock()
	c, err := s.connection(id)
	if c == nil {
		return err
	}
	r, err := s.records(ctx, id)
	deleted := structs.IsKind(err, structs.KindNotFound) && s.checkStorage(ctx, &c.Layout) == nil
	if deleted || err == nil && r.isVoid(Claim{Host: s.cfg.HostID, Generation: c.Layout.Generation}) {
		s.cfg.Logger.Warn("disconnecting a volume that this host may no longer use", "volume_id", id)
		return s.endConnection(ctx, id, c)
	}
	if err != nil {
		return err
	}
	if ok, err := s.serves(ctx, c, r); err != nil || ok && c.Claim != failed {
		return err
	}
	if err := s.checkStorage(ctx, &c.Layout); err != nil { // no daemon starts on an unsafe mount
		return err
	}
	s.cfg.Logger.Info("replacing the daemon of a volume", "volume_id", id)
	return s.replaceDaemon(ctx, c, r)
}
