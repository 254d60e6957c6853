//go:build !linux

package main

import (
	"os/exec"
	"time"
)

// runAndMeasure runs a command. It reports no processor time, which would lack that of daemons.
func runAndMeasure(cmd *exec.Cmd) (time.Duration, error) { return 0, cmd.Run() }
