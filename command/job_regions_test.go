package command

import (
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestRegionCommandsInALoneCluster(t *testing.T) {
	newJobCloud(t)
	require.NoError(t, os.WriteFile("two.hcl", []byte(`job "two" {
		multiregion {
			region "east" {}
			region "west" {}
		}
		group "web" {
			flavor = "m1.tiny"
			image  = "kilonova-guest"
		}
	}`), 0o600))
	do(t, "job validate two.hcl")
	request := do(t, "job run -output -check-index 1:00000000,2:00000000 two.hcl")
	require.Contains(t, request, `"check_index": "2:00000000"`)
	r := runWith(t, t.Context(), request, "job", "run", "-")
	require.Equal(t, ExitFailed, r.code)
	require.Contains(t, r.err, "has joined no others")
	require.Regexp(t, `^two.hcl:3,11: region "east": unknown region`, refused(t, "job run two.hcl"))
	require.Equal(t, "[]", do(t, "job list -json"))
	require.Contains(t, refused(t, "image copy -to west kilonova-guest"), "only one region")
	for _, line := range []string{"image copy kilonova-guest", "job run -check-index 1:00000000 two.hcl",
		"job run -check-index 1:00000000,2:00000000 example.hcl"} {
		require.Equal(t, ExitUsage, run(t, strings.Fields(line)...).code, line)
	}
}

// Any member of the project can put these names into the mark of a job.
func TestNamesOfRegionsHaveNoControls(t *testing.T) {
	t.Parallel()
	a := regionalJobs{home: "a\x1b[2J", regionsStatus: regionsStatus{RolloutError: "unknown",
		Regions: []*regionalJob{{Name: "b\x1b[2J", Error: "unknown"}}}}
	require.NotContains(t, a.failure().Error(), "\x1b")
}
