package federation

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testwait"
	"github.com/kilonova-cloud/kilonova/nomadlike/gauges"
	"github.com/kilonova-cloud/kilonova/nomadlike/gauges/gaugestest"
)

func TestMetrics(t *testing.T) {
	t.Parallel()
	east, west := newAuthority(t, 1), newSite(t, "west", false)
	scrape := func() string { return strings.Join(gaugestest.Lines(gauges.Collector(west.Metrics)), " ") }
	require.Empty(t, scrape())
	require.NoError(t, west.join(east.token("west")))
	west.Federation.Survey(t.Context())
	require.Regexp(t, `^region_held 0 region_identities_age_seconds \S+ region_up{region="east"} 1$`, scrape())
	east.Federation.server.Close()
	require.Eventually(t, func() bool {
		west.Federation.Survey(t.Context())
		return strings.HasSuffix(scrape(), `region_up{region="east"} 0`)
	}, testwait.Timeout, 10*time.Millisecond)
}
