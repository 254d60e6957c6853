package command

import (
	"os"
	"path/filepath"

	"golang.org/x/sys/windows"
)

// QEMU's installer does not put qemu-img into PATH, and services see a changed PATH only after a reboot.
func init() {
	if programs, err := windows.KnownFolderPath(windows.FOLDERID_ProgramFiles, 0); err == nil {
		_ = os.Setenv("PATH", os.Getenv("PATH")+";"+filepath.Join(programs, "qemu"))
	}
}

// canRedraw reports whether f is a console, and makes it interpret escape sequences.
func canRedraw(f *os.File) bool {
	var mode uint32
	h := windows.Handle(f.Fd())
	return windows.GetConsoleMode(h, &mode) == nil &&
		windows.SetConsoleMode(h, mode|windows.ENABLE_VIRTUAL_TERMINAL_PROCESSING) == nil
}
