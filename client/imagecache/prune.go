package imagecache

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/internal/clock"
)

// cached describes a file of the cache.
type cached struct {
	path   string
	sha    string
	bytes  int64 // used disk space
	usedAt time.Time
	part   bool // an unfinished fetch
}

// Prune removes files until the cache uses at most maxBytes of disk space, those with the oldest
// use first. If maxBytes is 0, it removes all that are not protected. inUse has the hashes of the
// images that instances on this host need. Protected are their files, files with an unreleased
// Entry, files used within minAge, and running fetches. Unfinished fetches that were not resumed
// within minAge are always removed. Prune returns the names of the removed files, also with an
// error.
//
// The cache keeps a copy of inUse. If the disk becomes too full for a fetch or conversion before
// the next call of Prune, it decides with this copy which files it may remove.
func (c *Cache) Prune(inUse map[string]bool, maxBytes int64, minAge time.Duration) ([]string, error) {
	c.mu.Lock()
	c.inUse, c.inUseAt = maps.Clone(inUse), time.Now()
	if c.inUse == nil {
		c.inUse = map[string]bool{}
	}
	c.mu.Unlock()
	return c.remove(inUse, maxBytes, minAge)
}

func (c *Cache) remove(inUse map[string]bool, maxBytes int64, minAge time.Duration) ([]string, error) {
	all, total, err := c.files()
	if err != nil {
		return nil, err
	}
	cutoff := time.Now().Add(-minAge)
	var removed []string
	for _, f := range all {
		if time.Until(f.usedAt) > clock.MaxStep { // it would stay until that wrong date
			_ = os.Chtimes(f.path, time.Now(), time.Now())
		}
		if f.usedAt.After(cutoff) || !f.part && (inUse[f.sha] || total <= maxBytes) {
			continue
		}
		gone, err := c.removeUnused(f, cutoff)
		if err != nil {
			return removed, err
		}
		if gone {
			total -= f.bytes
			removed = append(removed, filepath.Base(f.path))
			c.log.Info("removed a cached image", "file", f.path, "bytes", f.bytes, "last_used", f.usedAt)
		}
	}
	return removed, nil
}

// files returns all files, those with the oldest use first, and their total disk space.
func (c *Cache) files() ([]cached, int64, error) {
	var all []cached
	var total int64
	for _, dir := range []string{c.cfg.Dir, filepath.Join(c.cfg.Dir, partialFolder)} {
		entries, err := os.ReadDir(dir)
		if err != nil {
			return nil, 0, fmt.Errorf("image cache: %w", err)
		}
		for _, e := range entries {
			sha, suffix, _ := strings.Cut(e.Name(), ".")
			st, err := e.Info()
			if err != nil || !st.Mode().IsRegular() || !validHash(sha) {
				continue // removed in the meantime, or not a file of the cache
			}
			part := dir != c.cfg.Dir
			if part && "."+suffix != partSuffix {
				continue // a running conversion
			}
			f := cached{path: filepath.Join(dir, e.Name()), sha: sha, bytes: onDisk(st), usedAt: st.ModTime(),
				part: part}
			all, total = append(all, f), total+f.bytes
		}
	}
	slices.SortStableFunc(all, func(a, b cached) int {
		return cmp.Or(a.usedAt.Compare(b.usedAt), strings.Compare(a.path, b.path))
	})
	return all, total, nil
}

// removeUnused removes a file unless it has users or was used after cutoff.
func (c *Cache) removeUnused(f cached, cutoff time.Time) (bool, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if f.part && c.flights.active(c.originPath(f.sha)) {
		return false, nil
	}
	st, err := os.Stat(f.path)
	if errors.Is(err, fs.ErrNotExist) || c.refs[f.path] > 0 || err == nil && st.ModTime().After(cutoff) {
		return false, nil
	}
	if err == nil {
		err = os.Remove(f.path)
	}
	if err != nil {
		return false, fmt.Errorf("image cache: %w", err)
	}
	return true, nil
}
