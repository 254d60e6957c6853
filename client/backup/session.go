package backup

import (
	"context"
	"crypto/rand"
	"sync"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// idleTime closes the disks of a session without requests, which frees the scratch space of an export. It is
// shorter than stallTime.
const idleTime = time.Minute

// session is one opening of a guest's disks for an export or import.
type session struct {
	id       string
	write    bool
	openedAt time.Time
	opened   *driver.OpenedDisks
	disks    []*sessionDisk

	used    chan struct{}                // gets an element for requests, unless it has one
	closing chan *backups.SessionRequest // takes the one request that ends the session
	ended   chan struct{}                // closed when err is set
	err     error

	// mu is held for reading during a request about chunks, so that the disks close after it.
	mu     sync.RWMutex
	closed bool
}

// Offer keeps the disks of a guest open for reading, as of one moment, until a request to Serve closes them.
// quiesce is as for Save.
func (m *Mover) Offer(ctx context.Context, spec *driver.InstanceSpec, names []string, quiesce bool) error {
	select {
	case m.offering <- struct{}{}:
		defer func() { <-m.offering }()
	case <-time.After(idleTime): // its command may be gone, and the waiting operation holds up backups
		return structs.Errorf(structs.KindConflict, "its host serves another export: try again when that has ended")
	case <-ctx.Done():
		return ctx.Err()
	}
	last, err := m.runSession(ctx, &driver.OpenDisksRequest{Spec: spec, Names: names, Quiesce: quiesce}, nil)
	if err == nil && last == nil {
		return structs.Errorf(structs.KindTimeout, "nobody has read the export for %s", idleTime)
	}
	return err
}

// Receive keeps the disks of a stopped guest open for writing until a request to Serve closes them, or none comes.
// It reports whether the import is finished: all its data is flushed then.
func (m *Mover) Receive(ctx context.Context, spec *driver.InstanceSpec, names []string) (finished bool, err error) {
	last, err := m.runSession(ctx, &driver.OpenDisksRequest{Spec: spec, Names: names, Write: true}, nil)
	return err == nil && last != nil && last.Verb == backups.VerbFinish, err
}

// runSession returns the request that has ended the session, or nil if it was idle. opened, unless it is nil, gets
// the session when the disks are open, and must have room for it.
func (m *Mover) runSession(ctx context.Context, req *driver.OpenDisksRequest,
	opened chan<- *session) (last *backups.SessionRequest, err error) {
	op := structs.OperationID(req.Spec.OperationID)
	s := &session{id: rand.Text(), write: req.Write, used: make(chan struct{}, 1),
		closing: make(chan *backups.SessionRequest), ended: make(chan struct{})}
	defer func() {
		m.sessions.CompareAndDelete(op, s)
		s.err = err
		close(s.ended)
	}()
	err = m.open(ctx, req, sizesOf(req.Spec), func(ctx context.Context, o *driver.OpenedDisks, progress func()) error {
		s.opened, s.openedAt = o, time.Now()
		for _, d := range o.Disks {
			s.disks = append(s.disks, newSessionDisk(ctx, d))
		}
		m.sessions.Store(op, s)
		if opened != nil {
			opened <- s
		}
		last = s.await(ctx, progress)
		s.mu.Lock()
		defer s.mu.Unlock()
		s.closed = true
		return ctx.Err()
	})
	if err != nil || last == nil || last.Verb != backups.VerbFinish || len(last.Data) == 0 {
		return last, err
	}
	// A driver takes the firmware's state only with the request that opens the disks.
	firmware := &driver.OpenDisksRequest{Spec: req.Spec, Write: true,
		Firmware: &driver.Firmware{UEFIVariables: last.Data}}
	nothing := func(context.Context, *driver.OpenedDisks, func()) error { return nil }
	return last, m.open(ctx, firmware, &backups.Plan{}, nothing)
}

// sizesOf returns a plan with the sizes of a guest's disks, from which Mover.open takes its first deadline.
func sizesOf(spec *driver.InstanceSpec) *backups.Plan {
	size := spec.RootGiB << 30
	for _, e := range spec.Ephemerals() {
		size += e.GiB << 30
	}
	for _, v := range spec.Volumes {
		size += v.SizeBytes
	}
	return &backups.Plan{Machine: backups.Machine{Disks: []backups.Disk{{Size: size}}}}
}

// await returns the request that ends the session, or nil.
func (s *session) await(ctx context.Context, progress func()) *backups.SessionRequest {
	idle := time.NewTimer(idleTime)
	defer idle.Stop()
	for {
		select {
		case <-s.used:
			progress()
			idle.Reset(idleTime)
		case last := <-s.closing:
			progress()
			return last
		case <-idle.C:
			return nil
		case <-ctx.Done():
			return nil
		}
	}
}

// Serve answers a request of an export or import.
func (m *Mover) Serve(ctx context.Context, req *backups.SessionRequest) (*backups.SessionReply, error) {
	found, _ := m.sessions.Load(req.OperationID)
	s, ok := found.(*session)
	switch {
	case !ok && req.Verb == backups.VerbShow:
		return &backups.SessionReply{}, nil
	case !ok || (req.Verb != backups.VerbShow && req.Session != s.id):
		return nil, backups.ErrSessionEnded
	case !s.write && (req.Verb == backups.VerbWrite || req.Verb == backups.VerbFinish):
		return nil, structs.Errorf(structs.KindInvalid, "an export cannot %s", req.Verb)
	}
	if req.Verb != backups.VerbShow || req.Session == s.id { // a mere observer must not keep the disks open
		select {
		case s.used <- struct{}{}:
		default:
		}
	}
	switch req.Verb {
	case backups.VerbShow:
		return s.show(), nil
	case backups.VerbClose, backups.VerbFinish:
		return &backups.SessionReply{}, s.close(ctx, req)
	}
	return s.access(ctx, req)
}

func (s *session) show() *backups.SessionReply {
	result := backups.Result{Running: s.opened.Running, Frozen: s.opened.Frozen}
	result.UEFIVariables = s.opened.Firmware.UEFIVariables
	for _, d := range s.opened.Disks {
		result.Disks = append(result.Disks, backups.Disk{Name: d.Name, Size: d.Size})
	}
	return &backups.SessionReply{Session: s.id, Result: result, OpenedAt: structs.TimeOf(s.openedAt)}
}

// close returns when the driver has closed the disks. Its error may say that they were not valid to the end.
func (s *session) close(ctx context.Context, req *backups.SessionRequest) error {
	select {
	case s.closing <- req:
	case <-s.ended:
		return backups.ErrSessionEnded
	case <-ctx.Done():
		return ctx.Err()
	}
	select {
	case <-s.ended:
		return s.err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// access serves the requests about chunks.
func (s *session) access(ctx context.Context, req *backups.SessionRequest) (*backups.SessionReply, error) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if s.closed {
		return nil, backups.ErrSessionEnded
	}
	if req.Disk < 0 || req.Disk >= len(s.disks) {
		return nil, structs.Errorf(structs.KindInvalid, "invalid disk %d (want 0 to %d)", req.Disk, len(s.disks)-1)
	}
	d := s.disks[req.Disk]
	if req.Verb == backups.VerbMap {
		return d.describe(), nil
	}
	if count := chunksIn(d.Size); req.Index < 0 || req.Index >= count {
		return nil, structs.Errorf(structs.KindInvalid, "invalid chunk %d (want 0 to %d)", req.Index, count-1)
	}
	switch req.Verb {
	case backups.VerbList:
		return d.list(ctx, req.Index)
	case backups.VerbRead:
		return d.read(ctx, req.Index)
	case backups.VerbWrite:
		return &backups.SessionReply{}, d.write(ctx, req.Index, req.Data)
	}
	return nil, structs.Errorf(structs.KindNotSupported, "unknown request %.40q", req.Verb)
}
