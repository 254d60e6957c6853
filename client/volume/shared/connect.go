package shared

import (
	"cmp"
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/kilonova-cloud/kilonova/client/volume"
	"github.com/kilonova-cloud/kilonova/client/volume/qsd"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// releaseTimeout is how long Disconnect tries to remove its claim.
const releaseTimeout = 5 * time.Second

// connection is the note of a volume that is to have a daemon on this host.
type connection struct {
	Layout volumes.Layout
	// Claim is the name of the claim of the daemon that guests can reach. It is "" while the daemon is
	// being replaced.
	Claim string
}

// connection returns nil for a volume that is not connected.
func (s *Store) connection(id structs.VolumeID) (*connection, error) {
	return readNote[connection](s, string(id))
}

// Connect implements volume.Store. It replaces a daemon that shows less than the volume's size.
func (s *Store) Connect(ctx context.Context, l *volumes.Layout) (*driver.Volume, error) {
	err := s.call(ctx, l, func(ctx context.Context) error {
		if !slices.Contains(l.Involved(), s.cfg.HostID) {
			return structs.Errorf(structs.KindConflict, "host %s may not use volume %s", s.cfg.HostID, l.ID)
		}
		r, err := s.fence(ctx, l)
		if err != nil {
			return err
		}
		return s.connect(ctx, l, r)
	})
	if err != nil {
		return nil, err
	}
	return s.disk(l.ID), nil
}

func (s *Store) disk(id structs.VolumeID) *driver.Volume { return qsd.Disk(id, s.socket(string(id))) }

// connect gives a volume a daemon and a watcher. r are the records after fencing.
func (s *Store) connect(ctx context.Context, l *volumes.Layout, r *records) error {
	unlock, err := s.connecting.lock(ctx, l.ID)
	if err != nil {
		return err
	}
	defer unlock()
	c, err := s.connection(l.ID)
	switch {
	case err != nil:
		return err
	case c == nil:
		c = &connection{}
	case c.Layout.Generation > l.Generation:
		return outdated(l, c.Layout.Generation)
	case !r.admits(c.Claim): // the watcher may have replaced the daemon since r was read
		if r, err = s.current(ctx, l); err != nil {
			return err
		}
	}
	c.Layout = *l
	if err := s.writeNote(string(l.ID), c); err != nil {
		return err
	}
	defer s.watch(l.ID)
	if ok, err := s.serves(ctx, c, r); ok || err != nil {
		return err
	}
	return s.replaceDaemon(ctx, c, r)
}

// serves reports whether the daemon of a connection runs, may write, and shows the whole volume.
func (s *Store) serves(ctx context.Context, c *connection, r *records) (bool, error) {
	if !r.admits(c.Claim) || !s.daemon(string(c.Layout.ID)).Running() {
		return false, nil
	}
	size, err := s.backend.Size(ctx, c.Layout.ID, "")
	return r.claims[c.Claim].Size >= size, err
}

// replaceDaemon ends all earlier daemons of this host for a volume, and starts a new one. The caller
// holds the lock of connecting.
func (s *Store) replaceDaemon(ctx context.Context, c *connection, r *records) error {
	id, old := c.Layout.ID, c.Claim
	size, err := s.backend.Size(ctx, id, "")
	if err != nil {
		return err
	}
	c.Claim = ""
	if err := s.writeNote(string(id), c); err != nil {
		return err
	}
	closed, err := s.stop(ctx, s.daemon(string(id)))
	if err == nil && closed && old != "" {
		delete(r.claims, old)
		err = s.backend.RemoveRecord(ctx, id, old)
	}
	if err != nil {
		return err
	}
	// A late write of a killed daemon must not overwrite a write of the new one.
	if err := s.evict(ctx, id, r, func(other Claim) bool { return other.Host == s.cfg.HostID }); err != nil {
		return err
	}
	if c.Claim, err = s.startClaimed(ctx, &c.Layout, size); err != nil {
		return err
	}
	return s.writeNote(string(id), c)
}

// startClaimed starts the daemon of a volume and returns the name of its claim. The daemon listens on
// a private socket, which becomes that of the guests once the claim is known to be valid.
func (s *Store) startClaimed(ctx context.Context, l *volumes.Layout, size int64) (string, error) {
	disk, err := s.backend.Disk(ctx, l.ID, "")
	if err != nil {
		return "", err
	}
	d := s.daemon(string(l.ID))
	e := export{daemon: d, volume: l.ID, disk: disk, writable: true, socket: filepath.Join(string(d), "nbd"),
		owner: s.guestUID, filling: l.Filling}
	record := encode(Claim{Host: s.cfg.HostID, Generation: l.Generation, Size: size})
	name, err := s.backend.Claim(ctx, l.ID, record, func(files ...*os.File) error { return s.start(ctx, e, files...) })
	if err == nil {
		err = s.checkClaim(ctx, l, name)
	}
	if err = cmp.Or(err, ctx.Err()); err != nil {
		_, stopErr := s.stop(ctx, d)
		return "", errors.Join(err, stopErr)
	}
	// plain rename: a socket does not outlast a loss of power
	return name, os.Rename(e.socket, s.socket(string(l.ID)))
}

func (s *Store) checkClaim(ctx context.Context, l *volumes.Layout, name string) error {
	r, err := s.records(ctx, l.ID)
	if err == nil && !r.admits(name) {
		return outdated(l, r.newest.Number)
	}
	return err
}

// Disconnect implements volume.Store. It does not need the storage.
func (s *Store) Disconnect(ctx context.Context, l *volumes.Layout) error {
	if err := volume.CheckID(l.ID); err != nil {
		return err
	}
	return volume.Classify(s.disconnect(ctx, l))
}

func (s *Store) disconnect(ctx context.Context, l *volumes.Layout) error {
	if _, err := s.connectionUpTo(l); err != nil {
		return err
	}
	// The holder of the lock may be blocked in the storage, and must not keep the daemon alive.
	kill := time.AfterFunc(2*quitTimeout, func() { _ = s.daemon(string(l.ID)).Kill() })
	unlock, err := s.connecting.lock(ctx, l.ID)
	kill.Stop()
	if err != nil {
		return err
	}
	defer unlock()
	c, err := s.connectionUpTo(l)
	if err != nil {
		return err
	}
	return s.endConnection(ctx, l.ID, c)
}

// connectionUpTo returns the connection of a volume, or KindConflict if it is newer than the layout. A
// note that cannot be read counts as missing, so that its daemon can be ended.
func (s *Store) connectionUpTo(l *volumes.Layout) (*connection, error) {
	c, _ := s.connection(l.ID)
	if c != nil && c.Layout.Generation > l.Generation {
		return nil, outdated(l, c.Layout.Generation)
	}
	return c, nil
}

// endConnection ends the daemon of a volume and forgets the connection, which may be nil. The caller
// holds the lock of connecting.
func (s *Store) endConnection(ctx context.Context, id structs.VolumeID, c *connection) error {
	closed, err := s.stop(ctx, s.daemon(string(id)))
	if err == nil {
		err = s.removeDaemon(string(id))
	}
	// Only a daemon that has closed its disk gives up its claim. Any other claim stays until it is
	// evicted: by the next daemon of this host, or by fencing.
	if err != nil || c == nil || c.Claim == "" || !closed {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, releaseTimeout)
	defer cancel()
	err = s.call(ctx, &c.Layout, func(ctx context.Context) error { return s.backend.RemoveRecord(ctx, id, c.Claim) })
	if err != nil {
		s.cfg.Logger.Warn("cannot remove the claim of a disconnected volume", "volume_id", id, "error", err)
	}
	return nil
}
