//go:build !linux

package qemuimg

import "os/exec"

// endWithParent does nothing: only Linux signals the end of a parent.
func endWithParent(*exec.Cmd) {}
