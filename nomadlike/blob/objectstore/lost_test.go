package objectstore

import (
	"context"
	"os"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testwait"
)

func TestEveryServerListsLostObjects(t *testing.T) {
	c := newCluster(t, 3, 2)
	c.put(c.servers[0], "whole", random(10))
	p := c.put(c.servers[0], "gone", random(10))
	requireLost := func(reports float64, want ...string) {
		require.EventuallyWithT(t, func(t *assert.CollectT) {
			sum := 0.0
			for _, s := range c.servers {
				lost, err := s.Lost(context.Background())
				require.NoError(t, err)
				var keys []string
				for _, o := range lost {
					keys = append(keys, o.Key)
				}
				require.Equal(t, want, keys)
				s.Metrics(func(_ *prometheus.Desc, n float64, _ ...string) { sum += n })
			}
			require.Equal(t, reports, sum)
		}, testwait.Timeout, 10*time.Millisecond)
	}
	for _, s := range c.servers {
		c.passes(s)
	}
	requireLost(0)
	for _, s := range c.servers {
		require.NoError(t, os.RemoveAll(s.path(p.Blob)))
	}
	_, err := c.servers[0].read(0, 1, p)
	require.ErrorIs(t, err, errLost)
	requireLost(2, "gone") // the third server does not keep it
	c.delete("gone")
	requireLost(0)
}
