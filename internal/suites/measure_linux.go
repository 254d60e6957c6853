package main

import (
	"errors"
	"fmt"
	"os/exec"
	"time"

	"golang.org/x/sys/unix"
)

// runAndMeasure runs a command, and returns the processor time of all its processes that have ended. This process
// adopts their orphans, or the time would lack daemons such as libvirtd and QEMU. It waits for any child, so no
// other command may run meanwhile.
func runAndMeasure(cmd *exec.Cmd) (cpu time.Duration, _ error) {
	if err := unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0); err != nil {
		return 0, fmt.Errorf("cannot adopt orphans: %w", err)
	}
	if err := cmd.Start(); err != nil {
		return 0, err
	}
	defer cmd.Wait() // finds no process, and waits until the output is copied
	for {
		var status unix.WaitStatus
		var usage unix.Rusage
		pid, err := unix.Wait4(-1, &status, 0, &usage)
		cpu += time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
		switch {
		case err != nil && !errors.Is(err, unix.EINTR):
			return cpu, err
		case pid != cmd.Process.Pid:
			continue
		case status.Signaled():
			return cpu, fmt.Errorf("signal: %v", status.Signal())
		case status.ExitStatus() != 0:
			return cpu, fmt.Errorf("exit status %d", status.ExitStatus())
		}
		return cpu, nil
	}
}
