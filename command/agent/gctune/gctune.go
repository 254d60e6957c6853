// Package gctune adapts Go's garbage collector to the heap of a server, after each collection.
// The settings belong to the whole process.
package gctune

import (
	"cmp"
	"math"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync"

	"github.com/hashicorp/go-hclog"
)

const (
	// minGarbage is the least growth of the heap between two collections, unless a percentage is set.
	minGarbage = 256 << 20
	// A larger heap may grow by garbageFactor times its size, up to ampleGarbage, or else by its size. The
	// events and connections of a busy server take much longer to mark than packed entities.
	garbageFactor = 2
	ampleGarbage  = 4 << 30
	// minHeap is the size that the runtime assumes for smaller heaps.
	minHeap = 4 << 20
	// unchanged is a value of a setting that the tuner leaves to the runtime.
	unchanged = math.MinInt32
)

// Options are the operator's settings. GOGC and GOMEMLIMIT in the environment override them.
type Options struct {
	Percent int   // growth of the heap between two collections; 0 is 100 to 200, and at least 256 MiB
	Limit   int64 // soft limit in bytes; 0 derives it from the cgroup or the machine
}

// heap has the runtime's figures, in bytes.
type heap struct {
	live     int64 // as of the last collection
	roots    int64 // stacks and globals, which count for the percentage
	overhead int64 // all else that counts for the limit and that no collection frees
}

// policy computes the runtime's settings.
type policy struct {
	Options
	envPercent, envLimit bool
}

func (p policy) percent(h heap) int {
	if p.envPercent {
		return unchanged
	}
	var garbage int64
	if p.Percent == 0 {
		garbage = max(minGarbage, min(garbageFactor*(h.live+h.roots), ampleGarbage))
	}
	return max(cmp.Or(p.Percent, 100), int(100*garbage/max(h.live+h.roots, minHeap)))
}

// limit leaves room for garbage of a fifth of the live heap, even above the configured limit.
// Otherwise the collector would run without a pause as the live heap nears it.
func (p policy) limit(h heap) int64 {
	if p.envLimit || p.Limit == 0 {
		return unchanged
	}
	return max(p.Limit, h.overhead+h.live+h.live/5)
}

// Tuner keeps the collector's settings up to date. Its methods may be called concurrently.
type Tuner struct {
	logger hclog.Logger

	mu       sync.Mutex
	policy   policy
	exceeded bool // the limit had to be raised
	stopped  bool
	// oldPercent and oldLimit are the settings that Stop puts back.
	oldPercent int
	oldLimit   int64
}

// Start tunes the collector until Stop is called.
func Start(o Options, logger hclog.Logger) *Tuner {
	if o.Limit == 0 {
		o.Limit = defaultLimit(os.DirFS("/"))
	}
	t := &Tuner{logger: logger, oldPercent: int(read("/gc/gogc:percent")), oldLimit: debug.SetMemoryLimit(-1),
		policy: policy{Options: o, envPercent: os.Getenv("GOGC") != "", envLimit: os.Getenv("GOMEMLIMIT") != ""}}
	t.collected()
	return t
}

// Stop puts the earlier settings back.
func (t *Tuner) Stop() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.stopped = true
	debug.SetGCPercent(t.oldPercent)
	debug.SetMemoryLimit(t.oldLimit)
}

// collected adapts the settings, and arranges to be called after the next collection.
func (t *Tuner) collected() {
	if t.update() {
		runtime.AddCleanup(new(*byte), (*Tuner).collected, t) // with a pointer, it shares no allocation
	}
}

// update applies the policy. It returns false after Stop.
func (t *Tuner) update() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.stopped {
		return false
	}
	h := readHeap()
	if limit := t.policy.limit(h); limit != unchanged {
		debug.SetMemoryLimit(limit)
		if limit > t.policy.Limit && !t.exceeded {
			t.logger.Warn("this process needs more memory than its limit", "limit_mib", t.policy.Limit>>20,
				"needed_mib", limit>>20)
		}
		t.exceeded = limit > t.policy.Limit
	}
	if percent := t.policy.percent(h); percent != unchanged {
		debug.SetGCPercent(percent)
	}
	return true
}

func readHeap() heap {
	h := heap{live: read("/gc/heap/live:bytes"), roots: read("/gc/scan/stack:bytes") + read("/gc/scan/globals:bytes")}
	for _, class := range []string{"heap/stacks", "heap/unused", "metadata/mspan/inuse", "metadata/other", "other"} {
		h.overhead += read("/memory/classes/" + class + ":bytes")
	}
	return h
}

func read(name string) int64 {
	sample := []metrics.Sample{{Name: name}}
	metrics.Read(sample)
	return int64(sample[0].Value.Uint64())
}
