package local

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/kilonova-cloud/kilonova/client/volume"
	"github.com/kilonova-cloud/kilonova/internal/wait"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// op is the kind of a request between stores. A connection carries one request.
type op string

// Requests of the engine to a copy.
const (
	opStatus op = "status"
	opOpen   op = "open"
	opClose  op = "close"
	opMark   op = "mark" // the copies are about to differ
	opFreeze op = "freeze"
	opForget op = "forget"
	opRevert op = "revert"
	opGrow   op = "grow"
	opPull   op = "pull"
)

// Other requests.
const (
	opAttach   op = "attach"   // of a forwarder to the engine
	opDetach   op = "detach"   // of a forwarder to the engine
	opFence    op = "fence"    // of any involved host to the engine
	opReattach op = "reattach" // of the engine to a forwarder
	opRead     op = "read"     // to a copy, for its layers
)

const (
	maxMessage = 1 * mib
	maxSizeGiB = 1 << 21 // what qcow2 can address with its default clusters
)

type request struct {
	Op         op               `codec:"op"`
	Volume     structs.VolumeID `codec:"v"`
	Generation uint64           `codec:"g"`

	Snapshot structs.SnapshotID `codec:"sn,omitempty"`
	Token    string             `codec:"t,omitempty"`  // of the layer to freeze
	SizeGiB  int64              `codec:"sz,omitempty"` // to grow to
	Shared   bool               `codec:"sh,omitempty"` // the engine opens other copies, too
	Settled  bool               `codec:"st,omitempty"` // the closed copies are equal
	Session  string             `codec:"se,omitempty"` // the id of the endpoint that a forwarder has
	From     structs.HostID     `codec:"f,omitempty"`  // the host to pull from
	Last     bool               `codec:"l,omitempty"`  // the pull completes the copy
	Limited  bool               `codec:"li,omitempty"` // the pull keeps the limits of rebuilds
	Freeze   bool               `codec:"fr,omitempty"` // the read includes the top layer
	Have     []string           `codec:"h,omitempty"`  // the tokens of the reader's layers
	// Raw and Subclusters say that the reader knows raw layers, layers with subclusters, and
	// layerInfo.Sparse. Every read sets both, because a sender of 0.2.0 would convert the layers otherwise.
	Raw         bool `codec:"ra,omitempty"`
	Subclusters bool `codec:"sc,omitempty"`

	// stillWanted asks the sender whether it still waits. It is nil for requests of this host.
	stillWanted func() error
}

// confirm fails if the sender has given up. A request that is confirmed under a lock therefore takes
// effect before the sender's next one, however long the network has delayed it.
func (r *request) confirm() error {
	if r.stillWanted == nil {
		return nil
	}
	return r.stillWanted()
}

type response struct {
	// Confirm asks for one byte, after which another response follows.
	Confirm bool           `codec:"c,omitempty"`
	Err     *structs.Error `codec:"err,omitempty"`

	Size     int64          `codec:"sz,omitempty"` // of the disk, in bytes
	OpenBy   structs.HostID `codec:"o,omitempty"`
	Rebooted bool           `codec:"rb,omitempty"` // while the copy was open
	Endpoint endpoint       `codec:"e,omitempty"`
	Layers   []layerInfo    `codec:"l,omitempty"`
	Pulled   int64          `codec:"p,omitempty"` // bytes
	Took     time.Duration  `codec:"d,omitempty"` // to pull them
}

type layerInfo struct {
	Token    string             `codec:"t"`
	Snapshot structs.SnapshotID `codec:"sn,omitempty"`
	// Length is the size of the file that follows the response to a read; 0 if the reader has the data.
	Length    int64 `codec:"l,omitempty"`
	Allocated int64 `codec:"a,omitempty"`
	Raw       bool  `codec:"r,omitempty"`  // the layer is raw, and follows as sendSparse writes it
	Sparse    bool  `codec:"sp,omitempty"` // a qcow2 file follows like that, too
}

func send(w io.Writer, message any) error {
	data, err := structs.Encode(message)
	if err == nil {
		_, err = w.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(data))), data...))
	}
	return err
}

func receive(r io.Reader, message any) error {
	var length uint32
	if err := binary.Read(r, binary.BigEndian, &length); err != nil {
		return err
	}
	if length > maxMessage {
		return fmt.Errorf("message of %d bytes is too long (want at most %d)", length, maxMessage)
	}
	data := make([]byte, length)
	if _, err := io.ReadFull(r, data); err != nil {
		return err
	}
	return structs.Decode(data, message)
}

// exchange sends a request to another host, and calls f with the response and the data after it.
func (s *Store) exchange(ctx context.Context, host structs.HostID, r *request,
	f func(*response, io.Reader) error) error {
	if err := s.step(); err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	conn, err := s.cfg.Cluster.Dial(ctx, host)
	if err != nil {
		return structs.Errorf(structs.KindUnavailable, "cannot reach host %s: %w", host, err)
	}
	context.AfterFunc(ctx, func() { _ = conn.Close() })
	for err = send(conn, r); err == nil; _, err = conn.Write([]byte{1}) {
		answer := &response{}
		if err = receive(conn, answer); err != nil {
			break
		}
		if answer.Err != nil {
			return answer.Err
		}
		if !answer.Confirm {
			return f(answer, conn)
		}
	}
	return structs.Errorf(structs.KindUnavailable, "host %s did not answer the request %q: %w", host, r.Op, err)
}

// ask sends a request about this volume to a host, which may be this one.
func (v *vol) ask(ctx context.Context, l *volumes.Layout, host structs.HostID, r request) (*response, error) {
	r.Volume, r.Generation = v.id, l.Generation
	if host == v.host {
		return v.execute(ctx, host, &r)
	}
	var answer *response
	err := v.store.exchange(ctx, host, &r, func(a *response, _ io.Reader) error {
		answer = a
		return nil
	})
	return answer, err
}

// Serve implements volume.Replicator.
func (s *Store) Serve(ctx context.Context, peer structs.HostID, conn net.Conn) {
	var watcher sync.WaitGroup
	defer watcher.Wait()
	ctx, cancel := within(ctx, s.ctx)
	defer cancel()
	context.AfterFunc(ctx, func() { _ = conn.Close() })

	r := &request{}
	if receive(conn, r) != nil {
		return
	}
	confirmed := make(chan struct{})
	watcher.Go(func() {
		defer cancel()
		if _, err := io.ReadFull(conn, make([]byte, 1)); err == nil {
			close(confirmed)
			_, _ = conn.Read(make([]byte, 1))
		}
	})
	r.stillWanted = sync.OnceValue(func() error {
		// The caller holds a lock, so a silent peer must not keep it waiting.
		defer time.AfterFunc(s.cfg.CopyTimeout/2, cancel).Stop()
		if err := send(conn, &response{Confirm: true}); err != nil {
			return err
		}
		select {
		case <-confirmed:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	})
	answer, err := s.serve(ctx, peer, r, conn)
	if err != nil {
		answer = &response{Err: structs.Errorf(structs.KindOf(volume.Classify(err)), "%s", err.Error())}
	}
	if answer != nil {
		_ = send(conn, answer)
	}
}

// serve returns a nil response if it has answered itself.
func (s *Store) serve(ctx context.Context, peer structs.HostID, r *request, conn net.Conn) (*response, error) {
	if r.SizeGiB > maxSizeGiB || peer == s.cfg.HostID {
		return nil, structs.Errorf(structs.KindInvalid, "invalid request %q of host %s", r.Op, peer)
	}
	v, err := s.acquire(r.Volume)
	if err != nil {
		return nil, err
	}
	defer v.release()
	if err := v.authorize(ctx, peer, r); err != nil {
		return nil, err
	}
	switch r.Op {
	case opAttach:
		return v.attach(ctx, peer, r)
	case opDetach:
		return &response{}, v.detach(ctx, peer, r)
	case opFence:
		return &response{}, v.asEngine(ctx, v.fence)
	case opReattach:
		return &response{}, v.reattach(ctx)
	case opRead:
		return nil, v.sendLayers(ctx, r, conn)
	}
	return v.execute(ctx, peer, r)
}

// authorize checks a request against the layout. It asks the servers only if the layout that it
// knows does not allow the request, so that hosts can restart daemons without them.
func (v *vol) authorize(ctx context.Context, peer structs.HostID, r *request) error {
	if r.Op == opClose || r.Op == opDetach {
		return nil // these end only what the peer itself has opened
	}
	if l, _ := v.current(); l != nil && l.Generation == r.Generation && v.allows(l, peer, r.Op) {
		return nil
	}
	l, err := v.refresh(ctx)
	switch {
	case err != nil:
		return err
	case r.Op == opRead && !v.allows(l, peer, r.Op) && slices.Contains(l.InSync(), v.host):
		return v.store.cfg.Cluster.MayRead(ctx, peer, v.id)
	case l.Generation != r.Generation:
		return v.outdated(r.Generation, l.Generation)
	case !v.allows(l, peer, r.Op):
		return structs.Errorf(structs.KindForbidden, "host %s may not ask host %s to %s volume %s", peer, v.host, r.Op,
			v.id)
	}
	return nil
}

func (v *vol) allows(l *volumes.Layout, peer structs.HostID, o op) bool {
	switch o {
	case opAttach:
		return l.Engine == v.host && slices.Contains(l.Hosts, peer)
	case opFence:
		return l.Engine == v.host && slices.Contains(l.Involved(), peer)
	case opReattach:
		return l.Engine == peer
	case opRead:
		return slices.Contains(l.InSync(), v.host) && (l.Engine == peer || l.CopyOn(peer) != nil)
	}
	return l.Engine == peer && l.CopyOn(v.host) != nil
}

// askRepeatedly repeats a request until the host has answered or CopyTimeout has passed.
func (v *vol) askRepeatedly(ctx context.Context, l *volumes.Layout, host structs.HostID, r request) (*response, error) {
	ctx, cancel := context.WithTimeout(ctx, v.store.cfg.CopyTimeout)
	defer cancel()
	for {
		answer, err := v.ask(ctx, l, host, r)
		if err == nil && r.Op == opOpen && host != v.host {
			err = answer.Endpoint.check(ctx)
		}
		retry := structs.IsKind(volume.Classify(err), structs.KindUnavailable) && !errors.Is(err, errEngineHasCopy)
		if !retry || !wait.Sleep(ctx, v.store.cfg.CopyTimeout/20) {
			return answer, err
		}
	}
}
