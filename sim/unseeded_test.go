//go:build sim

package sim

import (
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestWithoutSeed runs a random scenario on the stock runtime: in real time, with parallel threads, and
// with the race detector if that is on.
func TestWithoutSeed(t *testing.T) {
	t.Parallel()
	var trace strings.Builder
	err := Run(Options{Seed: rand.Uint64N(1e9), Dir: t.TempDir(), Trace: &trace})
	require.NoError(t, err, "%s", &trace)
}
