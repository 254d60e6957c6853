package rpc

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testwait"
)

func TestPoolsSpreadOverAgents(t *testing.T) {
	t.Parallel()
	chosen := map[string]int{}
	for range 3000 {
		p := NewPool(nil)
		order := p.Rank([]string{"a", "b", "c"})
		require.Equal(t, order, p.Rank([]string{"c", "a", "b"}))
		require.Equal(t, order[0], p.FirstChoice([]string{"a", "b", "c"}))
		chosen[order[0]]++
	}
	require.InDeltaMapValues(t, map[string]int{"a": 1000, "b": 1000, "c": 1000}, chosen, 250)
}

func TestFailedAgentsAreTriedInTurn(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p, all := NewPool(nil), []string{"a", "b", "c"}
		p.SetLocal("b", &Server{})
		order := p.Rank(all)
		require.Equal(t, "b", order[0])
		for _, want := range slices.Concat(order, order[:2]) {
			require.Equal(t, want, p.Rank(all)[0])
			p.Avoid(want)
			require.Equal(t, "b", p.FirstChoice(all))
			time.Sleep(time.Second)
		}
		time.Sleep(avoidTime)
		require.Equal(t, order, p.Rank(all))
	})
}

func TestRankPrefersSessionsAndStreams(t *testing.T) {
	t.Parallel()
	p := newPeer(t, false, nil)
	all := p.pool.Rank([]string{p.addr(), newPeer(t, false, nil).addr(), newPeer(t, false, nil).addr()})
	_, err := Call[echo](t.Context(), p.pool, all[1], "Echo", &echo{})
	require.NoError(t, err)
	st, err := p.pool.OpenStream(t.Context(), all[2], "Hold")
	require.NoError(t, err)
	defer st.Close()
	require.Equal(t, []string{all[2], all[1], all[0]}, p.pool.Rank(all))
}

// A host must stay with a server that has recovered, even if another one has never failed.
func TestAgentThatAnswersIsNoLongerAvoided(t *testing.T) {
	t.Parallel()
	p := newPeer(t, false, nil)
	p.pool.Avoid(p.addr())
	_, err := Call[echo](t.Context(), p.pool, p.addr(), "Echo", &echo{})
	require.NoError(t, err)
	require.Equal(t, p.addr(), p.pool.Rank([]string{"untried", p.addr()})[0])
}

func TestOnlyUnusedSessionsAreClosed(t *testing.T) {
	t.Parallel()
	p, slow, unused := newPeer(t, false, nil), newPeer(t, false, nil), newPeer(t, false, nil)
	p.pool.idleTime = time.Millisecond
	awaitClosed := func(s *Server) {
		require.Eventually(t, func() bool { return s.sessions.Load() == 0 }, testwait.Timeout, time.Millisecond)
	}
	st, err := p.pool.OpenStream(t.Context(), p.addr(), "Sum")
	require.NoError(t, err)
	waiting, cancel := context.WithCancel(t.Context())
	defer cancel()
	go func() { _, _ = Call[echo](waiting, p.pool, slow.addr(), "Wait", &echo{}) }()
	<-slow.entered
	for range 20 {
		_, err := Call[echo](t.Context(), p.pool, unused.addr(), "Echo", &echo{})
		require.NoError(t, err)
		awaitClosed(unused.s)
	}
	require.NoError(t, st.Send(&echo{Text: "end"}))
	require.NoError(t, st.Recv(&echo{}))
	st.Close()
	awaitClosed(p.s)
	require.Zero(t, slow.canceled.Load())
	cancel()
	awaitClosed(slow.s)
}
