//go:build !windows

package attach

import "io"

// enableEscapeSequences does nothing: only consoles of Windows need it.
func enableEscapeSequences(io.Writer) (restore func()) { return func() {} }
