//go:build !windows

package command

import (
	"os"

	"github.com/mattn/go-isatty"
)

func canRedraw(f *os.File) bool { return isatty.IsTerminal(f.Fd()) }
