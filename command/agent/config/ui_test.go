package config

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestTokenKeysOutlastSessions(t *testing.T) {
	t.Parallel()
	s := Default().Server
	require.Equal(t, 12*time.Hour, s.LongestTokenTTL())
	s.UI.Enabled = false
	require.Equal(t, time.Hour, s.LongestTokenTTL())
}
