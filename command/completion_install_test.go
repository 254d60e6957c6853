package command

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// The test avoids Main: if the flag reached the cli library, that would change the developer's files.
func TestInstallCompletion(t *testing.T) {
	home := t.TempDir()
	for name, value := range map[string]string{"HOME": home, "USERPROFILE": home, "ZDOTDIR": "", "XDG_CONFIG_HOME": ""} {
		t.Setenv(name, value)
	}
	var notes strings.Builder
	s := &session{Env: Env{Err: &notes}}
	require.ErrorContains(t, s.installCompletion(true), home)
	bash, zsh := filepath.Join(home, ".bashrc"), filepath.Join(home, ".zshrc")
	fish := filepath.Join(home, ".config", "fish", "completions", "kilonova.fish")
	require.NoError(t, os.WriteFile(bash, []byte("complete -C /old/kilonova kilonova\nalias k=kilonova"), 0o600))
	require.NoError(t, os.WriteFile(zsh, nil, 0o600))
	require.NoError(t, os.MkdirAll(filepath.Join(home, ".config", "fish"), 0o700))
	step := func(install bool, word, bashText string) {
		notes.Reset()
		require.NoError(t, s.installCompletion(install))
		require.Equal(t, word+bash+"\n"+word+zsh+"\n"+word+fish+"\n", notes.String())
		text, err := os.ReadFile(bash)
		require.NoError(t, err)
		require.Regexp(t, bashText, string(text))
	}
	step(true, "Changed: ", "^alias k=kilonova\ncomplete -C .+ kilonova\n$")
	step(true, "Unchanged: ", "^alias k=kilonova\ncomplete -C .+ kilonova\n$")
	step(false, "Changed: ", "^alias k=kilonova\n$")
	require.NoFileExists(t, fish)
}
