//go:build !linux

package program

import "os/exec"

// endWithParent does nothing: only Linux signals the end of a parent.
func endWithParent(*exec.Cmd) {}
