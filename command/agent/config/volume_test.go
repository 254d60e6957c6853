package config

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/command/agent/config/configtest"
)

func TestCinderProblems(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		`mode = "cinder"`: `server.volume.endpoint: invalid URL ""`,
		"mode = \"cinder\"\nendpoint = \"https://cinder.example.org/v3/p1\"": `want one that ends with /v3`,

		`endpoint = "https://cinder.example.org"`: `server.volume.endpoint: has no effect without server.volume.mode`,
		`mode = "lvm"`: `server.volume.mode: invalid mode "lvm"`,
	} {
		path := configtest.WriteFile(t, t.TempDir(), "agent.hcl",
			"data_dir = \"DIR/data\"\nserver {\n  enabled = true\n  bootstrap_expect = 1\n  volume {\n"+text+"\n  }\n}")
		_, problems := load(t, "-config", path)
		require.ErrorContains(t, problems, want)
	}
}
