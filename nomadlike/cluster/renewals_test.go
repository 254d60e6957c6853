package cluster

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

func TestStreamsWaitWhileHeartbeatsPileUp(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := &renewals{head: make(chan struct{}, 1)}
		waited := func() time.Duration {
			began := time.Now()
			var streams sync.WaitGroup
			for range 100 {
				streams.Go(func() { r.yield(t.Context()) })
			}
			streams.Wait()
			return time.Since(began).Round(time.Second)
		}
		require.Zero(t, waited())
		r.open.Store(renewalBacklog)
		require.Equal(t, longestYield, waited())
		time.AfterFunc(2*time.Second, func() { r.open.Add(-1) })
		require.Equal(t, 2*time.Second, waited())
	})
}

func TestNewLeaderCountsTheLeasesThatItAwaits(t *testing.T) {
	t.Parallel()
	c := newClusterWith(t, 3, options{ttl: time.Hour})
	var hosts []*compute
	for _, id := range []structs.HostID{"a", "b"} {
		hosts = append(hosts, (&compute{t: t, c: c, id: id, session: "s"}).register())
	}
	c.leader().stop()
	l := c.leader()
	for i, h := range hosts {
		awaited, _ := l.leases.recovered()
		require.Equal(t, len(hosts)-i, awaited)
		require.True(t, h.beat())
	}
	awaited, took := l.leases.recovered()
	require.Zero(t, awaited)
	require.Positive(t, took)
}

func TestNoLeaseEndsWhileHostsStillReachTheNewLeader(t *testing.T) {
	t.Parallel()
	const beat = 10 * time.Second
	at := structs.Time(1)
	l, hosts := manyLeases(&at)
	l.recovery = leaseRecovery{logger: hclog.NewNullLogger(), awaited: map[structs.HostID]bool{}}
	for _, h := range hosts {
		l.recovery.awaited[h.ID] = true
	}
	nextSecond := func() (down int) {
		at = at.Add(time.Second)
		ended, _ := l.ended(nil, beat)
		return len(ended)
	}
	for _, h := range hosts[:60] { // for two leases
		require.True(t, l.renew(h.ID, h.Epoch))
		require.Zero(t, nextSecond())
	}
	for range 8 {
		require.Zero(t, nextSecond())
	}
	require.NotZero(t, nextSecond())
}
