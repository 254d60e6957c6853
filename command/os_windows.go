package command

import (
	"os"

	"golang.org/x/sys/windows"
)

// canRedraw reports whether f is a console, and makes it interpret escape sequences.
func canRedraw(f *os.File) bool {
	var mode uint32
	h := windows.Handle(f.Fd())
	return windows.GetConsoleMode(h, &mode) == nil &&
		windows.SetConsoleMode(h, mode|windows.ENABLE_VIRTUAL_TERMINAL_PROCESSING) == nil
}
