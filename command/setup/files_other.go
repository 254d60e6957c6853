//go:build !windows

package setup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/kilonova-cloud/kilonova/internal/secretfile"
	"github.com/kilonova-cloud/kilonova/packaging"
	"github.com/kilonova-cloud/kilonova/plugins/atomicfile"
)

// The directories of the service.
const (
	Dir     = "/etc/kilonova" // of the configuration
	DataDir = "/var/lib/kilonova"
)

const (
	packagedProgram = "/usr/bin/kilonova"
	copiedProgram   = "/usr/local/bin/kilonova"
	unit            = "/usr/lib/systemd/system/kilonova.service"
)

// Files returns the step that installs the running program and the files of its package, unless a
// package has done that. The files get the package's paths, so that a later package replaces them.
// A program at the package's path must be the running one. The warnings of the installation go to notes.
func Files(notes io.Writer) ([]Step, error) {
	program, err := os.ReadFile("/proc/self/exe")
	if err != nil {
		return nil, err
	}
	inPlace := exists(packagedProgram)
	if inPlace && !holds(packagedProgram, program) {
		return nil, fmt.Errorf("the service would run %s, which differs from this program (want that one run, "+
			"upgraded or removed)", packagedProgram)
	}
	if inPlace && exists(unit) && exists(clientUnit) && !exists(unfinished) {
		return nil, nil
	}
	files, err := packaging.Files(packaging.KindOf(os.DirFS("/")))
	if err != nil {
		return nil, err
	}
	if !inPlace {
		files = append(files, packaging.File{Path: copiedProgram, Data: program})
	}
	var missing []packaging.File
	var paths []string
	for _, f := range files {
		if !inPlace && (f.Path == clientUnit || filepath.Dir(f.Path) == filepath.Dir(unit)) {
			f.Data = bytes.ReplaceAll(f.Data, []byte(packagedProgram), []byte(copiedProgram))
		}
		if !holds(f.Path, f.Data) && !(f.Editable && exists(f.Path)) {
			missing, paths = append(missing, f), append(paths, f.Path)
		}
	}
	if len(missing) == 0 && !exists(unfinished) {
		return nil, nil
	}
	return []Step{{Text: "install this program and its files, and restart the agent if it runs",
		Detail: strings.Join(paths, "\n"),
		Do:     func(ctx context.Context) error { return install(ctx, missing, notes) }}}, nil
}

// unfinished exists from the first installed file until all of them are in effect.
const unfinished = Dir + "/.installing"

func install(ctx context.Context, files []packaging.File, notes io.Writer) error {
	if err := write(unfinished, nil, 0o644); err != nil {
		return err
	}
	for _, f := range files {
		mode := os.FileMode(0o644)
		if f.Path == copiedProgram {
			mode = 0o755
		}
		if err := write(f.Path, f.Data, mode); err != nil {
			return err
		}
	}
	script := exec.CommandContext(ctx, "sh", "-c", packaging.PostInstall, "postinstall", "init")
	script.Stdout, script.Stderr = notes, notes
	if err := script.Run(); err != nil {
		return err
	}
	return os.Remove(unfinished)
}

// write replaces a file atomically. Its mode and that of new directories do not depend on the umask.
func write(path string, data []byte, mode os.FileMode) error {
	if err := makeDir(filepath.Dir(path)); err != nil {
		return err
	}
	staged := filepath.Join(filepath.Dir(path), "."+filepath.Base(path))
	if err := errors.Join(secretfile.Write(staged, data), os.Chmod(staged, mode)); err != nil {
		return err
	}
	return atomicfile.Replace(staged, path)
}

func makeDir(dir string) error {
	if exists(dir) {
		return nil
	}
	if err := makeDir(filepath.Dir(dir)); err != nil {
		return err
	}
	return errors.Join(os.Mkdir(dir, 0o755), os.Chmod(dir, 0o755))
}
