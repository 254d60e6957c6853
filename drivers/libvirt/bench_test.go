//go:build linux

package libvirt

import (
	"runtime"
	"testing"
	"time"

	golibvirt "github.com/digitalocean/go-libvirt"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// BenchmarkCreate compares Create with libvirt's own start of the same domain. The guests stay, so
// that the growth of the heap is what the driver keeps for them.
func BenchmarkCreate(b *testing.B) {
	h := realBed(b).host(b, nil)
	h.create(h.bed.blankSpec(b)) // the first one probes the host
	var create, start time.Duration
	before := heapBytes()
	for b.Loop() {
		spec := h.bed.blankSpec(b)
		began := time.Now()
		h.create(spec)
		create += time.Since(began)
		h.stop(spec)
		g := h.guest(spec)
		began = time.Now()
		must(b, do(b.Context(), h.host.link, "start", func(s *session) error { return s.DomainCreate(g.domain) }))
		start += time.Since(began)
		must(b, h.Pause(b.Context(), &next(spec).InstanceRef))
	}
	b.ReportMetric(create.Seconds()*1000/float64(b.N), "create-ms")
	b.ReportMetric(start.Seconds()*1000/float64(b.N), "libvirt-ms")
	b.ReportMetric((heapBytes()-before)/float64(b.N), "heap-B/guest")
}

func heapBytes() float64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.GC() // empties the pools
	runtime.ReadMemStats(&m)
	return float64(m.HeapAlloc)
}

// BenchmarkLiveMigration reports how long a booted guest stands still, as libvirt measures it.
func BenchmarkLiveMigration(b *testing.B) {
	pair := realBed(b).migrating(b)
	var downtime uint64
	for b.Loop() {
		m := &move{t: b, from: pair[0].host(b, nil), to: pair[1].host(b, nil), spec: pair[0].spec(b, "moved")}
		m.from.create(m.spec)
		waitConsole(b, m.from.Driver, m.spec.InstanceID, "KILONOVA-GUEST-READY", 1)
		require.Empty(b, result(m.prepare().begin()))
		g := m.to.guest(m.spec)
		must(b, do(b.Context(), m.to.host.link, "read the downtime", func(s *session) error {
			_, stats, err := s.DomainGetJobStats(g.domain, golibvirt.DomainJobStatsCompleted)
			for _, p := range stats {
				if p.Field == "downtime" {
					downtime += p.Value.I.(uint64)
				}
			}
			return err
		}))
		must(b, m.to.Destroy(b.Context(), &driver.DestroyRequest{InstanceRef: m.req.InstanceRef, DestroyDisks: true}))
	}
	b.ReportMetric(float64(downtime)/float64(b.N), "downtime-ms")
}
