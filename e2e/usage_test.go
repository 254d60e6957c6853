//go:build e2e

package e2e

import (
	"fmt"
	"net"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/api"
)

func (f *fleet) usageOf(path string) (h api.UsageHistory) {
	f.t.Helper()
	require.NoError(f.t, f.native("/v1/"+path+"/metrics", &h))
	return h
}

// awaitSample returns the hour of an instance or job as soon as it ends with a sample that was taken after the call.
func (f *fleet) awaitSample(path string) (h api.UsageHistory) {
	f.t.Helper()
	called := time.Now()
	eventually(f.t, 3*time.Minute, "a sample of "+path, func() error {
		h = f.usageOf(path)
		last := len(h.Points) - 1
		at := h.Start.Add(time.Duration(last*h.StepSeconds) * time.Second)
		if at.Before(called) || h.Points[last].DiskWrites == nil {
			return fmt.Errorf("none yet; warnings: %q", h.Warnings)
		}
		return nil
	})
	return h
}

func TestUsageAgreesWithVirsh(t *testing.T) {
	t.Parallel()
	f := newSite(t, 1, 1)
	s := f.stock(f.servers[0])
	s.quick = true
	key := f.prepareGuests(s)
	s.run("server", "create", "--image", "guest", "--flavor", "small", "--key-name", "k", "--network", "red", "busy")
	waitBooted(s, "busy", "source=openstack")
	guest, view := f.floatingIP(s, "busy", key), s.server("busy")
	guest.run("sync")
	files, err := net.Listen("tcp", f.wire.outside()+":0")
	require.NoError(t, err)
	defer files.Close()
	download := func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(make([]byte, 1<<20)) }
	go func() { _ = http.Serve(files, http.HandlerFunc(download)) }()
	domstats := func() map[string]float64 {
		text, err := f.clients[0].virt.virsh("domstats", view.Domain)
		require.NoError(t, err)
		all := map[string]float64{}
		for _, pair := range regexp.MustCompile(`(\S+)=(\d+)`).FindAllStringSubmatch(text, -1) {
			all[pair[1]], _ = strconv.ParseFloat(pair[2], 64)
		}
		return all
	}

	first := f.awaitSample("instances/" + view.ID)
	before := domstats()
	// The load lasts for several samples, so that one which comes late hardly changes the sums.
	guest.run(fmt.Sprintf(`while :; do :; done & end=$(($(date +%%s) + 35))
		while [ $(date +%%s) -lt $end ]; do wget -qO /download http://%s/; sync; done; kill $!`, files.Addr()))
	t.Log("\n" + f.cli("instance", "top", "-host", "host-1") + "\n" + f.cli("host", "top"))
	h := f.awaitSample("instances/" + view.ID)
	after := domstats()

	graphed, step := map[string]float64{}, float64(h.StepSeconds)
	steps := int(h.Start.Sub(first.Start.Time).Seconds() / step)
	for _, p := range h.Points[len(h.Points)-steps:] {
		require.NotContains(t, []*float64{p.CPUsUsed, p.DiskWriteBytes, p.ReceivedBytes}, (*float64)(nil), "a gap")
		graphed["cpu.time"] += *p.CPUsUsed * step * 1e9
		graphed["block.0.wr.bytes"] += *p.DiskWriteBytes * step
		graphed["net.0.rx.bytes"] += *p.ReceivedBytes * step
	}
	for name, sum := range graphed {
		t.Logf("%s: %.0f in the graph, %.0f by virsh", name, sum, after[name]-before[name])
		require.Greater(t, sum, 1e6, name)
		require.InEpsilon(t, after[name]-before[name], sum, 0.1, name)
	}
	require.Positive(t, *h.Current.MemoryUsedBytes)
	require.Positive(t, *f.usageOf("hosts/host-1").Current.CPUsUsed)
}

func TestUsageFollowsInstancesAndHosts(t *testing.T) {
	t.Parallel()
	f, flavor := newFenceFleet(t, 5*time.Minute, "")
	a, b := f.clients[0], f.clients[1]
	id := f.runOn(a, flavor, "keep")
	path := "instances/" + id
	f.cli("flavor", "create", "-vcpus", "1", "-memory", "128", "-disk", "1", "with-disk")
	f.cli("job", "run", writeJob(t, `count = 2
		flavor = "with-disk"
		image  = "test"
		spread "host" {}
		update { min_healthy_time = "0s" }`))
	index := func() uint64 {
		var self api.Self
		require.NoError(t, f.native("/v1/agent/self", &self))
		return self.CommitIndex
	}
	f.awaitSample(path)
	// The leader's duties write at times. A sampler that wrote would do so in every round.
	eventually(t, 3*time.Minute, "a round without a log entry", func() error {
		before := index()
		f.awaitSample(path)
		if after := index(); after != before {
			return fmt.Errorf("the log has grown from %d to %d", before, after)
		}
		return nil
	})
	job := f.usageOf("jobs/shop").Current
	require.EqualValues(t, job.MemoryBytes/2, *job.MemoryUsedBytes, "fake guests use half of their memory")
	require.Equal(t, "2", f.cli("instance", "top", "-job", "shop", "-t", "{{len .}}"))

	past := f.usageOf(path)
	known := *past.Points[len(past.Points)-1].DiskWriteBytes
	remembers := func() bool {
		return slices.ContainsFunc(f.usageOf(path).Points, func(p api.Usage) bool {
			return p.DiskWriteBytes != nil && *p.DiskWriteBytes == known
		})
	}
	thaw := a.freeze()
	require.Contains(t, fmt.Sprint(f.usageOf("jobs/shop").Warnings), "host client-1 does not answer")
	require.ErrorContains(t, f.native("/v1/metrics/hosts/"+a.name, new(any)), "503")
	thaw()

	a.stop()
	a.start()
	f.awaitCLI("true", "{{.schedulable}}", "host", "status", a.name)
	f.cli("instance", "stop", id)
	require.True(t, remembers(), "after a restart of the agent and a stop of the guest")
	require.Zero(t, f.usageOf(path).Current.Usage)
	f.cli("instance", "start", id)
	f.cli("instance", "migrate", "-host", b.name, id)
	require.False(t, remembers(), "after a move")
	f.cli("instance", "delete", id)
	require.ErrorContains(t, f.native("/v1/"+path+"/metrics", new(any)), "404")
}
