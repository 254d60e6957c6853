package federation

import (
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/subtle"
	"hash/crc32"
	"slices"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/regions"
	"github.com/kilonova-cloud/kilonova/nomadlike/rpc"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// The stream Region.Identities begins with the sums of the copy. The answer is a change with all rows of the buckets
// whose sums differ. Further changes have the rows that were written since, and the caller sends its revocations.

// sums has a checksum for each bucket of rows. A row's bucket follows from its table and id.
type sums [256][sha256.Size]byte

func keyOf(row state.Row) string { return row.Table + "\x00" + strings.Join(row.ID, "\x00") }

func bucketOf(row state.Row) uint8 { return uint8(crc32.ChecksumIEEE([]byte(keyOf(row)))) }

func (s *sums) add(row state.Row) {
	sum, bucket := sha256.Sum256(append([]byte(row.Table), row.Value...)), s[bucketOf(row)][:]
	subtle.XORBytes(bucket, bucket, sum[:])
}

// fromCopy is a message of the caller.
type fromCopy struct {
	Sums        [][]byte                `codec:"sums"` // in the first one
	Revocations []identities.Revocation `codec:"revocations"`
}

// fromOriginal is a part of a change. A change without rows says that the copy is complete.
type fromOriginal struct {
	Rows []state.Row `codec:"rows"`
	Last bool        `codec:"last"`
	// Buckets is in the last part of the first change. They have no other rows than those of the change.
	Buckets []byte `codec:"buckets"`
}

const (
	// partBytes is the size from which a part is full.
	partBytes = 256 << 10
	// confirmPause is the longest time between two changes.
	confirmPause = time.Second
)

// parts groups rows. It returns at least one part.
func parts(rows []state.Row) (all [][]state.Row) {
	first, bytes := 0, 0
	for i, row := range rows {
		if bytes >= partBytes {
			all, first, bytes = append(all, rows[first:i]), i, 0
		}
		bytes += len(row.Value) + len(keyOf(row)) + 16
	}
	return append(all, rows[first:])
}

// rpcIdentities sends this region's shared tables. That may be a copy: the caller decides whose it takes.
func (f *Federation) rpcIdentities(ctx context.Context, s rpc.Stream) error {
	var first fromCopy
	if err := s.Recv(&first); err != nil {
		return err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	go func() { cancel(f.takeRevocations(ctx, s)) }() // it ends with the stream
	return f.sendChanges(ctx, s, first.Sums)
}

func (f *Federation) sendChanges(ctx context.Context, s rpc.Stream, copied [][]byte) error {
	var seen state.RowFollower
	for first := true; ; first = false {
		st, err := f.readOffered(ctx)
		if err = cmp.Or(context.Cause(ctx), err); err != nil {
			return err
		}
		if regions.Get(st, rpc.CallerRegion(ctx)) == nil { // this state has the keys that it must not get
			return structs.Errorf(structs.KindForbidden, "the region was removed")
		}
		if regions.GetFederation(st).Version.Pending() {
			return structs.Errorf(structs.KindUnavailable, "region %s has not copied the identities yet", f.cfg.Region)
		}
		if err := f.checkNotDeposed(st); err != nil {
			return err
		}
		var rows []state.Row
		var buckets []byte
		ws := state.NewWatchSet()
		for _, table := range regions.GetFederation(st).Shared() {
			rows = slices.AppendSeq(rows, seen.Changes(st.Watching(ws), table))
		}
		if first {
			rows, buckets = differing(rows, copied)
		}
		all := parts(rows)
		for _, part := range all[:len(all)-1] {
			if err := s.Send(&fromOriginal{Rows: part}); err != nil {
				return err
			}
		}
		if err := s.Send(&fromOriginal{Rows: all[len(all)-1], Last: true, Buckets: buckets}); err != nil {
			return err
		}
		pause, cancel := context.WithTimeout(ctx, confirmPause)
		_ = ws.Wait(pause)
		cancel()
	}
}

// readOffered returns a state to send. The log has its version before any other region does, so that servers which
// start from old disks know what they had sent by then, however many changes they have counted since.
func (f *Federation) readOffered(ctx context.Context) (state.Reader, error) {
	for {
		started := f.offered.Load()
		st, err := f.core.Read(ctx) // a server that is cut off must not confirm an old state
		if err != nil || !regions.RecordsRestores(st) {
			return st, err
		}
		req := &regions.OfferRequest{}
		if !started {
			req.StartID = nomadlike.NewHexID()
		} else if regions.Offered(st) {
			return st, nil
		}
		if _, err := regions.Offer.Propose(ctx, f.core, req); err != nil {
			return nil, err
		}
		f.offered.Store(true)
		after, err := f.core.Read(ctx)
		if err != nil {
			return nil, err
		}
		// A copy of st would be held for a restore that was recorded between st and its offer.
		newest := regions.GetFederation(after)
		if newest != nil && newest.LastRestore() == regions.GetFederation(st).LastRestore() {
			return st, nil
		}
	}
}

// differing returns the buckets whose sums are not those of the copy, and their rows.
func differing(rows []state.Row, copied [][]byte) (_ []state.Row, buckets []byte) {
	var own sums
	for _, row := range rows {
		own.add(row)
	}
	var same [len(own)]bool
	for i := range own {
		if same[i] = i < len(copied) && slices.Equal(own[i][:], copied[i]); !same[i] {
			buckets = append(buckets, byte(i))
		}
	}
	return slices.DeleteFunc(rows, func(row state.Row) bool { return same[bucketOf(row)] }), buckets
}

func (f *Federation) takeRevocations(ctx context.Context, s rpc.Stream) error {
	for {
		var m fromCopy
		if err := s.Recv(&m); err != nil {
			return err
		}
		for _, r := range m.Revocations {
			if r.ExpiresAt <= now() || identities.Revoked(f.core.Stale(), r.AuditID) {
				continue
			}
			_, err := identities.TokenRevoke.Propose(ctx, f.core, &identities.TokenRevokeRequest{Revocation: r})
			if err != nil {
				return err
			}
		}
	}
}
