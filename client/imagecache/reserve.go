package imagecache

import (
	"fmt"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/diskspace"
)

// reservation is disk space that is set aside for a fetch or conversion until the data is written.
type reservation struct {
	cache *Cache
	left  int64
}

// reserve sets aside n bytes of disk space. what describes the purpose for the error. If necessary,
// it removes unused images first. It returns KindNoCapacity if there is still not enough space.
func (c *Cache) reserve(n int64, what string) (*reservation, error) {
	p, short, err := c.tryReserve(n, what)
	if short > 0 && c.freeSpace(short) {
		p, _, err = c.tryReserve(n, what)
	}
	return p, err
}

// recentUse is the time for which a used file is assumed to belong to a new instance that Prune did
// not know about.
const recentUse = 10 * time.Minute

// freeSpace removes unused images, those with the oldest use first, until the given number of bytes
// was freed. It reports whether it removed any. The images in use are those of the last Prune;
// files used after or shortly before that remain.
func (c *Cache) freeSpace(bytes int64) bool {
	c.mu.Lock()
	inUse, inUseAt := c.inUse, c.inUseAt
	c.mu.Unlock()
	if inUse == nil {
		return false
	}
	_, total, err := c.files()
	var removed []string
	if err == nil {
		removed, err = c.remove(inUse, max(total-bytes, 0), time.Since(inUseAt)+recentUse)
	}
	if err != nil {
		c.log.Warn("cannot free space in the image cache", "bytes", bytes, "error", err)
	}
	return len(removed) > 0
}

// tryReserve is reserve without removing images. short is the number of missing bytes.
func (c *Cache) tryReserve(n int64, what string) (p *reservation, short int64, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	space, err := diskspace.Measure(c.cfg.Dir)
	if err != nil {
		return nil, 0, fmt.Errorf("image cache: %w", err)
	}
	if short := n - (space.Free - c.pending - space.Reserve()); short > 0 {
		return nil, short, structs.Errorf(structs.KindNoCapacity,
			"not enough disk space to %s: %s needed; the image cache %s has %s free, of which %s are reserved for "+
				"other images and %s must remain free",
			what, mib(n), c.cfg.Dir, mib(space.Free), mib(c.pending), mib(space.Reserve()))
	}
	c.pending += n
	return &reservation{c, n}, 0, nil
}

// used reduces the reservation by n bytes, which were written.
func (r *reservation) used(n int64) {
	r.cache.mu.Lock()
	defer r.cache.mu.Unlock()
	n = min(n, r.left)
	r.left -= n
	r.cache.pending -= n
}

// end releases the rest of the reservation.
func (r *reservation) end() { r.used(r.left) }

// mib formats a number of bytes in MiB, rounded up.
func mib(n int64) string { return fmt.Sprintf("%d MiB", (n+(1<<20)-1)>>20) }
