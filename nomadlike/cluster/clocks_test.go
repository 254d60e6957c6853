package cluster

import (
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

func TestSlowAnswerIsNoClockOffset(t *testing.T) {
	t.Parallel()
	for theirs, want := range map[structs.Time]time.Duration{0: 0, 100: 0, 150: 0, 200: 0, 207: 7, 93: -7} {
		require.Equal(t, want, clockAhead(theirs, 100, 200))
	}
}

func TestWrongClockIsReported(t *testing.T) {
	t.Parallel()
	const h = time.Hour
	for _, c := range []struct {
		ahead  []time.Duration // of this server first
		leader int
		want   string
	}{
		{[]time.Duration{0}, 0, ""},
		{[]time.Duration{0, 5 * time.Second, 6 * time.Second}, 0, ""},
		{[]time.Duration{0, 28 * h, 0}, 1, ""},
		{[]time.Duration{0, -2 * h, -2 * h}, 0, "2h0m0s ahead of"},
		{[]time.Duration{0, h, h}, 1, "1h0m0s behind"},
		{[]time.Duration{0, h}, 0, ""},
		{[]time.Duration{0, h}, 1, "1h0m0s behind"},
	} {
		all := []nomadlike.PeerStatus{{}, {Answer: &structs.ServerIdentity{}}} // a silent and an older server
		for i, ahead := range c.ahead {
			all = append(all, nomadlike.PeerStatus{Peer: nomadlike.Peer{Leader: i == c.leader},
				Answer: &structs.ServerIdentity{Clock: 1}, ClockAhead: ahead})
		}
		s := &Server{logger: hclog.NewNullLogger()}
		if s.noteClock(clockOffset(all)); c.want == "" {
			require.NoError(t, s.clockError(), c)
		} else {
			require.ErrorContains(t, s.clockError(), c.want, c)
		}
	}
}
