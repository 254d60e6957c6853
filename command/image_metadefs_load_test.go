package command

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestLoadMetadefs(t *testing.T) {
	newCloud(t).login()
	dir := t.TempDir()
	write := func(name, text string) {
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	}
	load := func(code int, says string, args ...string) {
		t.Helper()
		r := run(t, append([]string{"image", "metadefs", "load"}, args...)...)
		require.Equal(t, code, r.code, r.err)
		require.Contains(t, r.out+r.err, says)
	}
	load(ExitUsage, "")
	write("README", "not JSON")
	load(ExitFailed, "has no *.json files", dir)
	load(ExitFailed, "README: invalid character", filepath.Join(dir, "README"))

	write("a.json", `{"namespace": "OS::A b/c", "protected": true, "objects": [{"name": "o"}]}`)
	load(ExitFailed, "both have the namespace", dir, dir)
	load(ExitDone, "created", dir)
	load(ExitDone, `"action": "kept"`, "-json", dir)
	load(ExitDone, "replaced", "-overwrite", filepath.Join(dir, "a.json"))

	write("a.json", `{"namespace": "OS::A b/c", "visibility": "all"}`)
	load(ExitFailed, "a.json: Provided object does not match schema", "-overwrite", dir)
	write("a.json", `{"namespace": "OS::A b/c", "tags": [{"name": "t"}, {"name": "t"}]}`)
	load(ExitFailed, "tag with name=t already exists", "-overwrite", dir)
	write("a.json", `{"namespace": "OS::A b/c"}`)
	load(ExitDone, "kept", dir) // the failed replacement has restored the namespace
}
