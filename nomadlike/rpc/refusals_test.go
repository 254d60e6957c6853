package rpc

import (
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"
)

func TestRefusalsDoNotFloodTheLog(t *testing.T) {
	t.Parallel()
	var r refusals
	now := time.Now()
	for range refusalsPerMinute {
		require.Equal(t, hclog.Warn, r.level("handshake", now))
	}
	require.Equal(t, hclog.Debug, r.level("handshake", now))
	require.Equal(t, hclog.Warn, r.level("join", now))
	require.Equal(t, hclog.Warn, r.level("handshake", now.Add(time.Minute)))
}
