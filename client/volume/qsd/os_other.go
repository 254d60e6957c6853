//go:build !linux

package qsd

import (
	"errors"
	"os"
	"os/exec"
)

func createLocked(string) (*os.File, error) { return nil, errors.New("storage daemons need Linux") }

func isLocked(string) bool { return false }

func ownSession(*exec.Cmd) {}

func ownSessionAs(*exec.Cmd, int) {}

func killSession(cmd *exec.Cmd) { _ = cmd.Process.Kill() }

func punchHole(*os.File, int64) error { return errors.ErrUnsupported }

func skipHole(*os.File) int64 { return 0 }
