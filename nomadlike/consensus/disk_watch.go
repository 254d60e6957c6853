package consensus

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"syscall"
	"time"

	"github.com/kilonova-cloud/kilonova/plugins/diskspace"
)

const (
	// diskTick is the unit in which writes are timed. Ticks that the process misses do not count, so
	// that a pause or a lack of processor time is not taken for a slow disk.
	diskTick = 250 * time.Millisecond
	// slowWrite plus Raft's heartbeat timeout is the longest time that a write may take.
	slowWrite = 1500 * time.Millisecond
	// hangTime is how much longer a single write may take before the leader gives up.
	hangTime = 2 * time.Second
	// probeInterval is the time between two probes of the disk.
	probeInterval = 2 * time.Second
	// probeBytes is the free space that a probe needs.
	probeBytes = 256 << 10
)

var errSlowDisk = errors.New("writes hang or take seconds")

// timed runs a write, and lets tick see it meanwhile.
func (d *disk) timed(write func() error) error {
	d.mu.Lock()
	began := d.ticks
	d.pending[began]++
	d.mu.Unlock()
	defer func() {
		d.mu.Lock()
		defer d.mu.Unlock()
		if d.pending[began]--; d.pending[began] == 0 {
			delete(d.pending, began)
		}
		if d.limit > 0 && d.ticks-began >= d.limit {
			d.slowEnded = d.ticks
		} else {
			d.slowEnded, d.hangs = 0, false
		}
	}()
	return write()
}

// tick marks the disk as slow if a write has been running for limit. The mark lasts until the next
// probe would have renewed it. tick returns whether the disk is marked.
func (d *disk) tick(limit time.Duration) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.ticks, d.limit = d.ticks+1, int(limit/diskTick)
	for began := range d.pending {
		if age := d.ticks - began; age >= d.limit {
			d.slowUntil = d.ticks + int((probeInterval+limit)/diskTick) + 2
			d.hangs = d.hangs || age >= d.limit+int(hangTime/diskTick) ||
				d.slowEnded != 0 && began >= d.slowEnded
		}
	}
	return d.ticks < d.slowUntil
}

// watch times the writes until ctx ends.
func (d *disk) watch(ctx context.Context, limit time.Duration) {
	was := false
	every(ctx, diskTick, func() {
		// Yield as a write does at its system calls. Otherwise a busy processor would look like a slow disk.
		for range 4 {
			runtime.Gosched()
		}
		slow := d.tick(limit)
		if slow && !was {
			d.logger.Error("writes to the disk of the Raft log hang or are slow", "limit", limit)
		} else if was && !slow {
			d.logger.Info("the disk of the Raft log answers in time again")
		}
		was = slow
	})
}

// probe writes to a file in dir until ctx ends, so that an idle server notices a bad disk too.
func (d *disk) probe(ctx context.Context, dir string) {
	data := make([]byte, probeBytes)
	once := func() {
		d.record(&d.probeErr, d.timed(func() error {
			d.spare.Refill()
			err := writeProbe(filepath.Join(dir, "probe"), data)
			if diskspace.IsFull(err) && d.spare.Size() >= probeBytes { // the log can still be written
				return nil
			}
			return err
		}))
	}
	once()
	every(ctx, probeInterval, once)
}

// writeProbe reserves the space for data, but syncs only one byte, which spares the disk.
func writeProbe(path string, data []byte) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o600)
	if errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE) { // no fault of the disk
		return nil
	} else if err != nil {
		return err
	}
	_, err = f.Write(data)
	return errors.Join(err, f.Truncate(1), f.Sync(), f.Close())
}
