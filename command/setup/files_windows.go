package setup

import (
	"context"
	"crypto/rand"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/windows"

	"github.com/kilonova-cloud/kilonova/internal/secretfile"
	"github.com/kilonova-cloud/kilonova/plugins/atomicfile"
)

// The directories of the service.
var (
	Dir     = filepath.Join(root, "config") // of the configuration
	DataDir = filepath.Join(root, "data")
)

var (
	root    = folder(windows.FOLDERID_ProgramData, `C:\ProgramData`)
	logFile = filepath.Join(root, "logs", "agent.log")
	// Only administrators can write there, and all users can run the program.
	program = filepath.Join(folder(windows.FOLDERID_ProgramFiles, `C:\Program Files`), "kilonova.exe")
)

// folder returns Kilonova's directory in one of Windows.
func folder(id *windows.KNOWNFOLDERID, usual string) string {
	if dir, err := windows.KnownFolderPath(id, 0); err == nil {
		usual = dir
	}
	return filepath.Join(usual, "Kilonova")
}

// Files returns the steps that protect the service's directory, and that install the running program
// unless the service has it. The second one stops the service.
func Files(io.Writer) (steps []Step, err error) {
	if closed, err := secretfile.CheckDir(root); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	} else if !closed {
		steps = append(steps, Step{Text: "let only SYSTEM and Administrators use " + root,
			Do: func(context.Context) error { return secretfile.MakeDir(root) }})
	}
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	data, err := os.ReadFile(self)
	if err != nil || holds(program, data) {
		return steps, err
	}
	return append(steps, Step{Text: "install this program, and restart the agent if it runs", Detail: program,
		Do: func(ctx context.Context) error { return install(ctx, data) }}), nil
}

// install stops the agent before it replaces the program, so that the old one never stays running
// after an interrupt. The next agent replaces a driver that runs the old program.
func install(ctx context.Context, data []byte) error {
	if err := os.MkdirAll(filepath.Dir(program), 0o755); err != nil {
		return err
	}
	staged, err := os.Create(program + ".new")
	if err != nil {
		return err
	}
	defer os.Remove(staged.Name())
	_, err = staged.Write(data)
	if err := errors.Join(err, staged.Sync(), staged.Close()); err != nil {
		return err
	}
	if err := stop(ctx); err != nil {
		return err
	}
	if err := removeProgram(); err != nil {
		return err
	}
	return atomicfile.Rename(staged.Name(), program)
}

// removeProgram frees the program's path. Windows renames a running program but does not delete it,
// so that is left to the next call or the next boot.
func removeProgram() error {
	err := atomicfile.Rename(program, program+".old-"+rand.Text()[:8])
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	old, _ := filepath.Glob(program + ".old-*")
	for _, path := range old {
		if os.Remove(path) != nil {
			_ = windows.MoveFileEx(windows.StringToUTF16Ptr(path), nil, windows.MOVEFILE_DELAY_UNTIL_REBOOT)
		}
	}
	return nil
}

// write replaces a file below root atomically.
func write(path string, data []byte, _ os.FileMode) error { return secretfile.Install(path, data) }
