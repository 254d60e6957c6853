package kvmprobe

import (
	"os/exec"
	"syscall"
)

// endWithParent lets the kernel kill a process when the thread that started it ends.
func endWithParent(command *exec.Cmd) {
	command.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
}
