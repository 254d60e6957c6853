package distribution

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/kilonova-cloud/kilonova/internal/clock"
	"github.com/kilonova-cloud/kilonova/nomadlike/blob"
	"github.com/kilonova-cloud/kilonova/nomadlike/blob/blobstream"
	"github.com/kilonova-cloud/kilonova/nomadlike/consensus"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/rpc"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

const (
	// unneededAge is the minimum age of a blob that Repair removes because no image refers to it.
	// An upload stores its blob before it updates its image, so a young blob may still be needed.
	unneededAge = time.Hour
	// tightAge replaces it on a nearly full disk, where the deletion of an image must make room soon. It still
	// exceeds the difference between the clocks of servers; see blob.UnneededSince.
	tightAge = 3 * clock.MaxOffset
	// keepTimeout is how long a server may take to say whether it has a blob.
	keepTimeout = 30 * time.Second
	// verifyRate limits the disk reads of VerifyAll, in bytes per second.
	verifyRate = 64 << 20
	// verifyDelay is the maximum time from the start of a server to its first VerifyAll.
	verifyDelay = 10 * time.Minute
	// verifiedAge is the time for which the result of a successful verification is reused.
	verifiedAge = 10 * time.Minute
)

// progress says how far Repair has come with the copies that this server must hold among these voters.
type progress struct {
	voters []consensus.Peer
	copies structs.ImageCopies
}

// currentProgress returns nil if no repair has begun since the start or since the voters changed.
func (b *Store) currentProgress() *progress {
	voters, err := b.cluster.Peers()
	if p := b.progress.Load(); err == nil && p != nil && slices.Equal(p.voters, voters) {
		return p
	}
	return nil
}

// Status reports whether this server had its share of the image data at the last repair.
func (b *Store) Status() structs.ImageCopies {
	if p := b.currentProgress(); p != nil {
		return p.copies
	}
	return structs.ImagesCopying
}

// repairLoop calls Repair whenever it is due.
func (b *Store) repairLoop(ctx context.Context) {
	for ctx.Err() == nil {
		age := unneededAge
		if b.local.NearlyFull() {
			age = tightAge
		}
		if err := b.Repair(ctx, age); err != nil && ctx.Err() == nil {
			b.Logger.Warn("image store repair failed, retrying", "error", err)
		}
		b.awaitRepair(ctx)
	}
}

// awaitRepair waits for a minute, or for ten seconds if a server did not answer or the disk is nearly full. It
// returns earlier if a damaged blob was found, if the voters or the unknown data have changed, or if no repair has
// reached a leader yet.
func (b *Store) awaitRepair(ctx context.Context) {
	seconds := 60
	if b.Status() == structs.ImagesWaiting || (b.Status() == structs.ImagesComplete && b.local.NearlyFull()) {
		seconds = 10
	}
	for range seconds {
		select {
		case <-time.After(time.Second):
			if b.currentProgress() == nil || b.local.Unknown().Outdated(b.cluster.Stale()) {
				return
			}
		case <-b.repairNow:
			return
		case <-ctx.Done():
			return
		}
	}
}

// Repair pulls the blobs that this server must hold and does not have. It removes blobs that are
// older than age if no image refers to them or if all of their keepers have a copy.
func (b *Store) Repair(ctx context.Context, age time.Duration) error {
	r, err := b.cluster.Read(ctx)
	if err != nil {
		return nil // there is no leader; the next run repairs
	}
	voters, err := b.cluster.Peers()
	if err != nil {
		return err
	}
	peers := voters
	if !b.isAmong(voters) { // a new server copies its share before it gets a vote
		peers = append(slices.Clone(voters), consensus.Peer{ID: b.ID})
	}
	var errs []error
	result := structs.ImagesComplete
	for _, sha := range blob.Missing(r, b.local) {
		if !slices.Contains(b.Keepers(sha, peers), b.ID) {
			continue
		}
		status, err := b.fetch(ctx, sha, voters)
		if status != structs.ImagesComplete && result != structs.ImagesCopying {
			result = status
		}
		// It is no error if no server has a deleted image's data: it may have been in S3 or Glance.
		if status == structs.ImagesCopying || images.ImageWithBytes(r, sha) != nil {
			errs = append(errs, err)
		}
	}
	b.progress.Store(&progress{voters, result})
	_, err = blob.CollectUnneeded(r, b.local, age, func(sha string) bool { return b.keptElsewhere(ctx, sha, peers) })
	return errors.Join(append(errs, err, b.local.Unknown().Report(ctx, b.cluster, r))...)
}

func (b *Store) isAmong(peers []consensus.Peer) bool {
	return slices.ContainsFunc(peers, func(p consensus.Peer) bool { return p.ID == b.ID })
}

// fetch copies a blob from any server that has it. If none has, it returns an error with
// ImagesComplete, because waiting would not help.
func (b *Store) fetch(ctx context.Context, sha string, voters []consensus.Peer) (structs.ImageCopies, error) {
	var failed error
	answered := map[string]bool{}
	for _, from := range b.cluster.OtherServers() {
		has, err := b.keptBy(ctx, sha, from)
		if answered[from] = err == nil; !has {
			continue
		}
		b.progress.Store(&progress{voters, structs.ImagesCopying})
		if failed = b.Pull(ctx, sha, from); failed == nil {
			return structs.ImagesComplete, nil
		}
	}
	switch {
	case failed != nil:
		return structs.ImagesCopying, failed
	case slices.ContainsFunc(voters, func(p consensus.Peer) bool { return p.ID != b.ID && !answered[p.Addr] }):
		return structs.ImagesWaiting, fmt.Errorf("no server that answers has the image data %s", sha)
	}
	return structs.ImagesComplete, fmt.Errorf("no server has the image data %s", sha)
}

// keptBy calls Blob.Keep on the server at addr.
func (b *Store) keptBy(ctx context.Context, sha, addr string) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, keepTimeout)
	defer cancel()
	kept, err := rpc.Call[blobstream.BlobKeepResponse](ctx, b.Pool, addr, "Blob.Keep",
		&blobstream.BlobKeepRequest{SHA512: sha})
	return err == nil && kept.Has, err
}

// keptElsewhere reports whether this server can remove its copy of a blob, because it is not one of
// the blob's keepers and all of them have a copy. Blob.Keep also resets the age of each keeper's
// copy. Otherwise a keeper could see a membership change a moment later, decide that it is no
// keeper any more, and remove its copy, too.
func (b *Store) keptElsewhere(ctx context.Context, sha string, peers []consensus.Peer) bool {
	keepers := b.Keepers(sha, peers)
	if slices.Contains(keepers, b.ID) {
		return false
	}
	for _, p := range peers {
		if !slices.Contains(keepers, p.ID) {
			continue
		}
		if has, _ := b.keptBy(ctx, sha, p.Addr); !has {
			return false
		}
	}
	return true
}

// rpcKeep serves Blob.Keep: it reports whether this server has a blob, and resets the blob's age.
func (b *Store) rpcKeep(_ context.Context, req *blobstream.BlobKeepRequest) (*blobstream.BlobKeepResponse, error) {
	return &blobstream.BlobKeepResponse{Has: b.local.Keep(req.SHA512)}, nil
}

// verifyLoop calls VerifyAll every Config.Verify. Damaged blobs are removed, and the repair loop
// copies them from another server.
func (b *Store) verifyLoop(ctx context.Context) {
	every := b.Verify
	if every <= 0 {
		return
	}
	t := time.NewTimer(min(every, verifyDelay))
	defer t.Stop()
	for {
		select {
		case <-t.C:
		case <-ctx.Done():
			return
		}
		t.Reset(every)
		b.VerifyAll(ctx)
	}
}

// VerifyAll checks the hashes of all blobs of this server. The order is random: a server that often
// restarts before it is done still checks every blob at some time.
func (b *Store) VerifyAll(ctx context.Context) {
	all, err := b.local.List()
	if err != nil {
		b.Logger.Warn("image store verification failed, retrying", "error", err)
		return
	}
	rand.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	for _, x := range all {
		if err := b.local.Verify(ctx, x.SHA512, verifyRate); structs.IsKind(err, structs.KindUnavailable) &&
			ctx.Err() == nil {
			b.wakeRepair()
		}
		if ctx.Err() != nil {
			return
		}
	}
}

// wakeRepair wakes repairLoop.
func (b *Store) wakeRepair() {
	select {
	case b.repairNow <- struct{}{}:
	default: // a wake-up is already pending
	}
}

// verifyOnce verifies a blob of this server after a host has received damaged bytes. Concurrent calls
// for one blob share a verification, which continues when their contexts end. It returns
// KindNotFound if this server has no copy, or had a damaged one, which is removed.
func (b *Store) verifyOnce(ctx context.Context, sha string) error {
	if at, ok := b.verified.Load(sha); ok && time.Since(at.(time.Time)) < verifiedAge {
		return nil
	}
	looked := b.verifying.DoChan(sha, func() (any, error) {
		err := b.local.Verify(context.WithoutCancel(ctx), sha, 0)
		if err == nil {
			b.verified.Store(sha, time.Now())
		}
		if structs.IsKind(err, structs.KindUnavailable) {
			b.wakeRepair()
			err = structs.Errorf(structs.KindNotFound, "%w", err)
		}
		return nil, err
	})
	select {
	case x := <-looked:
		return x.Err
	case <-ctx.Done():
		return ctx.Err()
	}
}
