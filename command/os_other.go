//go:build !windows

package command

import (
	"os"

	"golang.org/x/term"
)

func canRedraw(f *os.File) bool { return term.IsTerminal(int(f.Fd())) }
