package command

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// completionFlag matches the flags that install and remove completion. The cli library must not get
// them: it ignores $HOME, and does not say which files it changes.
var completionFlag = regexp.MustCompile(`^--?autocomplete-(un)?install$`)

// completionLine matches the lines of shellFiles for any path of the program.
var completionLine = regexp.MustCompile(`(?m)^complete (-o nospace )?-C .* kilonova(\n|\z)`)

// shellFiles returns the start files of the user's shells, each with the lines that turn completion on.
func shellFiles(home, program string) (files [][2]string) {
	exists := func(path string) bool { _, err := os.Stat(path); return err == nil }
	quote := func(text string) string { return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'" }
	word := program
	if !plainPath.MatchString(program) { // the shell reads the argument of -C twice
		program = quote(program)
		word = quote(program)
	}
	bash := []string{".bashrc", ".bash_profile", ".bash_login", ".profile"}
	if i := slices.IndexFunc(bash, func(name string) bool { return exists(filepath.Join(home, name)) }); i >= 0 {
		files = append(files, [2]string{filepath.Join(home, bash[i]), "complete -C " + word + " kilonova\n"})
	}
	if path := filepath.Join(cmp.Or(os.Getenv("ZDOTDIR"), home), ".zshrc"); exists(path) {
		files = append(files, [2]string{path,
			"autoload -U +X bashcompinit && bashcompinit\ncomplete -o nospace -C " + word + " kilonova\n"})
	}
	if dir := filepath.Join(cmp.Or(os.Getenv("XDG_CONFIG_HOME"), filepath.Join(home, ".config")), "fish"); exists(dir) {
		files = append(files, [2]string{filepath.Join(dir, "completions", "kilonova.fish"),
			"function __complete_kilonova\n    set -lx COMP_LINE (commandline -cp)\n    " + program +
				"\nend\ncomplete -f -c kilonova -a '(__complete_kilonova)'\n"})
	}
	return files
}

var plainPath = regexp.MustCompile(`^[\w/.+-]+$`)

// installCompletion adds completion to the shells in $HOME, or removes it, and names each file.
func (s *session) installCompletion(install bool) error {
	home, err1 := os.UserHomeDir()
	program, err2 := os.Executable()
	if err := cmp.Or(err1, err2); err != nil {
		return err
	}
	files := shellFiles(home, program)
	if len(files) == 0 {
		return fmt.Errorf("%s has no files of a shell (want .bashrc, .zshrc or .config/fish)", home)
	}
	for _, file := range files {
		changed, err := editShellFile(file[0], pick(install, file[1], ""))
		if err != nil {
			return err
		}
		s.notef("%s: %s", pick(changed, "Changed", "Unchanged"), file[0])
	}
	return nil
}

// editShellFile replaces the program's completion in a file by lines. The file for fish has nothing else.
func editShellFile(path, lines string) (changed bool, err error) {
	old, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return false, err
	}
	fish := filepath.Ext(path) == ".fish"
	text := pick(fish, "", completionLine.ReplaceAllString(string(old), ""))
	if text != "" && lines != "" && !strings.HasSuffix(text, "\n") {
		text += "\n"
	}
	for line := range strings.Lines(lines) {
		text += pick(strings.Contains("\n"+text, "\n"+line), "", line)
	}
	switch {
	case text == string(old), lines != "" && strings.Contains("\n"+string(old), "\n"+lines):
		return false, nil
	case fish && text == "":
		return true, os.Remove(path)
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return false, err
	}
	return true, os.WriteFile(path, []byte(text), 0o644) // in place: the file may be a link
}
