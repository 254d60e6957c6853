package blob

import (
	"errors"
	"io/fs"
	"maps"
	"os"
	"slices"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
)

// Missing returns the hashes of the blobs that the servers must keep and this store lacks, in order.
// They include the base images of instances, unless another store has them.
func Missing(r state.Reader, s *Store) []string {
	wanted := s.baseImages(r)
	for i := range images.Images(r) {
		if len(i.StoreIDs()) > 0 || i.Staged() {
			wanted[i.SHA512] = i.OnServers() || images.ImageWithBytes(r, i.SHA512) != nil
		}
	}
	for kept := range backups.KeptStates(r) {
		wanted[kept.SHA512] = true
	}
	return slices.DeleteFunc(slices.Sorted(maps.Keys(wanted)), func(sha string) bool {
		return !wanted[sha] || !valid(sha) || s.Has(sha)
	})
}

// baseImages returns the hashes of the images from which the instances on hosts were created.
func (s *Store) baseImages(r state.Reader) map[string]bool {
	return s.bases.Update(r, func(i *instances.Instance) []string {
		if i.HostID == "" {
			return nil
		}
		return []string{i.ImageSHA512}
	})
}

// UnneededSince returns the cutoff for removing blobs that no image refers to: only those stored
// before it may be removed. The cutoff is minAge before now. While an upload or import is running
// anywhere in the cluster, it is minAge before that image was created, because its blob may already
// be stored and not yet be recorded in the image. minAge must exceed the clock difference between
// the servers. During a backup of the cloud, no blob may be removed.
func UnneededSince(r state.Reader, now time.Time, minAge time.Duration) time.Time {
	if backups.HoldsData(r) {
		return time.Time{}
	}
	for i := range images.Images(r) {
		arriving := i.Status == images.ImageSaving || i.Status == images.ImageUploading && !i.Staged() || i.TaskID != ""
		if arriving && i.CreatedAt.Time().Before(now) {
			now = i.CreatedAt.Time()
		}
	}
	return now.Add(-minAge)
}

// needed returns a function that reports whether the servers must keep a blob. They must if an
// image refers to it, or if a host has an instance that was created from it: the instance's disk is
// an overlay on the image, and the host may have to fetch the image again after it was deleted. They also keep
// the states that restores have replaced.
func (s *Store) needed(r state.Reader) func(sha string) bool {
	inUse := s.baseImages(r)
	for kept := range backups.KeptStates(r) {
		inUse[kept.SHA512] = true
	}
	return func(sha string) bool { return images.ImageWithBytes(r, sha) != nil || inUse[sha] }
}

// Unneeded returns the blobs that no image and no instance needs, and that no running upload is
// about to use. It leaves out those that Unknown keeps after a restore.
func Unneeded(r state.Reader, s *Store, minAge time.Duration) ([]Info, error) {
	if err := s.observe(r); err != nil {
		return nil, err
	}
	all, err := s.List()
	if err != nil {
		return nil, err
	}
	since := UnneededSince(r, time.Now(), minAge)
	needed := s.needed(r)
	var out []Info
	for _, b := range all {
		if b.UsedAt.Before(since) && !needed(b.SHA512) && !s.unknown.Keeps(r, b.SHA512) {
			out = append(out, b)
		}
	}
	return out, nil
}

// CollectUnneeded removes the blobs that Unneeded returns, and returns their names. If spare is not
// nil, it also removes needed blobs for which spare returns true, because other servers keep them.
// r must be linearizable: in a stale state, a new image may be missing.
func CollectUnneeded(r state.Reader, s *Store, minAge time.Duration, spare func(sha string) bool) ([]string, error) {
	now := time.Now()
	age := now.Sub(UnneededSince(r, now, minAge))
	needed := s.needed(r)
	keep := func(sha string) bool {
		if !needed(sha) {
			return s.unknown.Keeps(r, sha)
		}
		return spare == nil || !spare(sha)
	}
	unnoted := s.observe(r)
	removed, err := s.GarbageCollect(keep, age)
	return removed, errors.Join(unnoted, err)
}

// Keep is Has for callers that rely on the blob from now on. It also resets the blob's age, so that
// GarbageCollect keeps it for a while.
func (s *Store) Keep(sha string) bool {
	if !valid(sha) {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	err := os.Chtimes(s.path(sha), now, now)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		s.log.Warn("cannot update the age of image data", "sha512", sha, "error", err)
		return s.Has(sha)
	}
	return err == nil
}
