package hyperv

import (
	"context"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/drivers/hyperv/simulator"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// quiet returns a lab with guests that are off, whose driver makes no calls of its own accord.
func quiet(t testing.TB, guests int) *lab {
	l := newLab(t, simulator.Config{}).start()
	l.d.host.cancel()
	l.d.host.work.Wait()
	l.d.host.ctx, l.d.host.cancel = context.WithCancel(context.Background())
	for range guests {
		spec := l.spec()
		g := &guest{host: l.d.host, id: spec.InstanceID}
		r, err := g.plan(spec)
		require.NoError(t, err)
		require.NoError(t, g.save(r))
		require.NoError(t, g.createVM(l.ctx(), "Microsoft:Hyper-V:SubType:1"))
	}
	return l
}

// callsOfList returns the calls of WMI for one status report.
func (l *lab) callsOfList(guests int) int {
	before := l.sim.Calls()
	list, err := l.d.List(l.t.Context())
	require.NoError(l.t, err)
	require.Len(l.t, list, guests)
	return l.sim.Calls() - before
}

func TestListDoesNotGrow(t *testing.T) {
	t.Parallel()
	require.Equal(t, 4, quiet(t, 1).callsOfList(1))
	require.Equal(t, 4, quiet(t, 20).callsOfList(20))
}

// BenchmarkCalls counts calls of WMI. Its times are the simulator's, and say nothing about Hyper-V.
func BenchmarkCalls(b *testing.B) {
	b.Run("create", func(b *testing.B) {
		l := quiet(b, 0)
		before := l.sim.Calls()
		for b.Loop() {
			spec := l.spec()
			spec.Interfaces = []driver.Interface{newInterface(b)}
			l.create(spec)
		}
		b.ReportMetric(float64(l.sim.Calls()-before)/float64(b.N), "calls/op")
	})
	for _, guests := range []int{1, 200} {
		b.Run(fmt.Sprint("list of ", guests), func(b *testing.B) {
			l, calls := quiet(b, guests), 0
			for b.Loop() {
				calls += l.callsOfList(guests)
			}
			b.ReportMetric(float64(calls)/float64(b.N), "calls/op")
		})
	}
}
