package attach

import (
	"io"
	"os"

	"golang.org/x/sys/windows"
)

// enableEscapeSequences makes a Windows console interpret the escape sequences of a guest.
func enableEscapeSequences(out io.Writer) (restore func()) {
	var mode uint32
	file, ok := out.(*os.File)
	if !ok || windows.GetConsoleMode(windows.Handle(file.Fd()), &mode) != nil {
		return func() {}
	}
	handle := windows.Handle(file.Fd())
	_ = windows.SetConsoleMode(handle, mode|windows.ENABLE_VIRTUAL_TERMINAL_PROCESSING)
	return func() { _ = windows.SetConsoleMode(handle, mode) }
}
