package command

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testtool"
)

// The shells run the scripts of the packages, with this test program as kilonova.
func TestCompletion(t *testing.T) {
	scripts, err := filepath.Abs("../packaging/completions")
	require.NoError(t, err)
	self, err := os.Executable()
	require.NoError(t, err)
	testtool.Need(t, "bash")
	newNetworkCloud(t)
	dir := t.TempDir()
	require.NoError(t, os.Symlink(self, filepath.Join(dir, "kilonova")))
	t.Setenv("PATH", dir+string(os.PathListSeparator)+os.Getenv("PATH"))
	do(t, "instance run -flavor 1 -image disk web")
	odd := do(t, "instance run -flavor 1 -image disk $(odd) -t {{.id}}")
	shell := func(name, script, line string) []string {
		out, err := exec.CommandContext(t.Context(), name, "-c", strings.NewReplacer("FILE",
			filepath.Join(scripts, name), "TYPED", "kilonova "+line).Replace(script)).Output()
		require.NoError(t, err, line)
		return strings.Fields(string(out))
	}
	const bash = `. FILE; complete -p kilonova | grep -q -- "-C 'kilonova'" && COMP_LINE='TYPED' kilonova kilonova x y`
	for line, want := range map[string][]string{"inst": {"instance"}, "instance stop ": {"web", odd},
		"instance stop web ": {odd}, "instance run -flavor ": {"m1.tiny"}, "instance run -image=d": {"disk"},
		"volume attach data w": {"web"}, "host status ": {"h1"}, "role grant -project admin mem": {"member"},
		"instance stop -cloud absent ": nil, "instance rename web ": nil} {
		require.ElementsMatch(t, want, shell("bash", bash, line), line)
	}
	for name, script := range map[string]string{"fish": `source FILE; complete -C 'TYPED'`,
		"zsh": `compadd() { shift; print -l $@ }; words=(TYPED); CURRENT=$#words; . FILE`} {
		t.Run(name, func(t *testing.T) {
			if _, err := exec.LookPath(name); err != nil {
				t.Skip(err)
			}
			require.Equal(t, []string{"web"}, shell(name, script, "instance stop w"))
		})
	}
}
