package program

import (
	"os/exec"
	"syscall"
)

// endWithParent keeps the program of a killed agent from writing while the next agent repeats the
// work.
func endWithParent(cmd *exec.Cmd) {
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
}
