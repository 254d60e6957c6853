//go:build !linux

package kvmprobe

import "os/exec"

func endWithParent(*exec.Cmd) {}
