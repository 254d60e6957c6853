package config

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/command/agent/config/configtest"
)

func TestGuestDataProblems(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	configtest.WriteFile(t, dir, "list.json", "[]")
	for text, want := range map[string]string{
		`vendor_data { file = "DIR/missing.json" }`:         "vendor_data.file: ",
		`vendor_data { file = "DIR/list.json" }`:            "want a JSON object",
		`vendor_data { targets = ["http://u:hunter2@a/"] }`: "invalid vendor data target number 1",
		`client { config_drive_format = "ext4" }`:           `invalid format "ext4"`,
	} {
		_, problems := load(t, "-dev", "-data-dir", t.TempDir(), "-config", configtest.WriteFile(t, dir, "a.hcl", text))
		require.ErrorContains(t, problems, want)
		require.NotContains(t, problems.Error(), "hunter2")
	}
}
