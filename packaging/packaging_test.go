package packaging_test

import (
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/command/agent/config"
	"github.com/kilonova-cloud/kilonova/packaging"
)

func TestEveryFileIsPackaged(t *testing.T) {
	t.Parallel()
	manifest, err := os.ReadFile("nfpm.yaml")
	require.NoError(t, err)
	require.NoError(t, filepath.WalkDir(".", func(path string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() && filepath.Ext(path) != ".go" && path != "nfpm.yaml" {
			require.Contains(t, string(manifest), " "+filepath.ToSlash(path))
		}
		return err
	}))
	for _, kind := range []packaging.Kind{packaging.Deb, packaging.RPM} {
		files, err := packaging.Files(kind)
		require.NoError(t, err, "each of them is embedded")
		require.NotEmpty(t, files)
	}
}

func TestScriptsParse(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"postinstall", "preremove", "postremove"} {
		out, err := exec.Command("sh", "-n", "scripts/"+name).CombinedOutput()
		require.NoError(t, err, "%s", out)
	}
}

// The configuration sets nothing, and its examples work without their comment signs.
func TestCommentedConfiguration(t *testing.T) {
	t.Parallel()
	text, err := os.ReadFile("kilonova.hcl")
	require.NoError(t, err)
	require.NotRegexp(t, `(?m)^[^#\n]`, string(text))
	_, examples, _ := strings.Cut(string(text), "\n\n")
	dir := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(dir, "kilonova.hcl"),
		[]byte(regexp.MustCompile(`(?m)^#`).ReplaceAllString(examples, "")), 0o600))
	set, flags := config.NewFlagSet()
	require.NoError(t, set.Parse([]string{"-config", dir, "-data-dir", dir, "-server", "-client", "-bootstrap-expect",
		"1", "-bind", "127.0.0.1"}))
	flags.Getenv = nil
	c, err := config.Load(*flags)
	require.NoError(t, err)
	require.Equal(t, 2, c.Client.Volumes.Copies)
}

func TestServerUnitHasTheLimitsOfAPureServer(t *testing.T) {
	t.Parallel()
	limit := regexp.MustCompile(`(?m)^((?:User|Capability|NoNew|Lock|Private|Protect|Restrict|SystemCall)\w*)=(.*)`)
	limits := func(files ...string) map[string]string {
		last := map[string]string{}
		for _, file := range files {
			text, err := os.ReadFile("systemd/" + file)
			require.NoError(t, err)
			for _, line := range limit.FindAllStringSubmatch(string(text), -1) {
				last[line[1]] = line[2]
			}
		}
		return last
	}
	require.Equal(t, limits("kilonova.service", "server.conf"), limits("kilonova-server.service"))
}
