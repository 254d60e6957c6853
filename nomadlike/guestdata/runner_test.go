package guestdata

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestRunnerJoinsTheVendorData(t *testing.T) {
	t.Parallel()
	for operator, want := range map[string][]string{``: {}, `{"cloud-init": "a"}`: {"a"},
		`{"cloud-init": ["a", "b"], "other": []}`: {"a", "b"}} {
		g := &Guest{Runner: true, RunnerToken: "the-token", VendorData: json.RawMessage(operator)}
		var got map[string][]string
		require.NoError(t, json.Unmarshal(g.Find("/openstack/latest/vendor_data.json").Body, &got))
		require.Equal(t, want, got["cloud-init"][:len(want)])
		require.Contains(t, got["cloud-init"][len(want)], "#cloud-boothook")
		require.Equal(t, len(want) == 2, got["other"] != nil)
		for _, f := range g.Drive() {
			require.Equal(t, f.Path == "kilonova/token", strings.Contains(string(f.Body), g.RunnerToken))
		}
		require.Nil(t, g.Find("/kilonova/token"))
	}
}
