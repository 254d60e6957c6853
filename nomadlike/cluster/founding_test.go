package cluster

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testtool"
	"github.com/kilonova-cloud/kilonova/internal/testwait"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// More servers than bootstrap_expect meet at once. They form one cluster, in which all get a vote.
func TestOneFounding(t *testing.T) {
	testtool.Slow(t)
	t.Parallel()
	c := newClusterWith(t, 0, options{})
	for i := range 4 {
		m := &member{t: t, id: structs.ServerID(fmt.Sprint("server-", i)), expect: 3}
		c.members = append(c.members, m)
		m.startWith(options{memory: true}, nil)
	}
	join := func(from, to int) {
		assert.Eventually(t, func() bool {
			_, err := c.members[from].gossip.Join([]string{c.members[to].serf()})
			return err == nil
		}, testwait.Timeout, time.Millisecond)
	}
	join(2, 3)
	var wg sync.WaitGroup
	wg.Go(func() { join(0, 2) }) // each of these two has the lowest id that it knows
	wg.Go(func() { join(1, 3) })
	wg.Wait()
	join(0, 1)
	for _, m := range c.members {
		c.awaitVote(m)
	}
	eventuallyFlavor(t, c.members[0], "x")
	c.requireEqualStates()
}

func TestConsentIsForOneFounder(t *testing.T) {
	t.Parallel()
	var c consent
	at := time.Unix(1, 0)
	require.True(t, c.give("b", at))
	require.True(t, c.give("b", at))
	require.False(t, c.give("a", at.Add(foundingTimeout)))
	require.True(t, c.give("a", at.Add(consentTime)), "the first founder has gone")
}
