// Package kvmprobe runs a minimal guest to find out whether an accelerator of QEMU works.
package kvmprobe

import (
	"context"
	_ "embed" // the probe guest
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"time"
)

// probeGuest is a boot sector, the whole of a guest; probe.S says what it goes through. It
// runs on top of the BIOS, which has to work before it.
//
//go:embed probe.bin
var probeGuest []byte

// probeExit is what QEMU returns when the probe guest came to its end and wrote 0x29 to QEMU's exit
// device.
const probeExit = 2*0x29 + 1

// probeDisk returns a file with the probe guest. It has no name, so nothing stays when the driver
// is killed.
func probeDisk() (*os.File, error) {
	f, err := os.CreateTemp("", "kilonova-kvm-")
	if err != nil {
		return nil, err
	}
	_, err = f.Write(probeGuest)
	// The BIOS boots from no disk that is smaller than a cylinder.
	if err = errors.Join(err, f.Truncate(1<<20), os.Remove(f.Name())); err != nil {
		_ = f.Close()
		return nil, err
	}
	return f, nil
}

// Run runs the probe guest on an accelerator and returns why it did not work, or "". It does not
// wait for a QEMU that cannot be killed because it hangs in the kernel.
func Run(ctx context.Context, emulator, accelerator string, timeout time.Duration) string {
	disk, err := probeDisk()
	if err != nil {
		return err.Error()
	}
	defer func() { _ = disk.Close() }()
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	complaints := newComplaints(cancel)
	// Distributions leave out floppy drives and machine types, and none leaves out virtio.
	command := exec.CommandContext(ctx, emulator, "-nodefaults", "-no-user-config", "-display", "none", "-no-reboot",
		"-machine", "accel="+accelerator, "-m", "16", "-drive", "file=/proc/self/fd/3,format=raw,if=virtio",
		"-device", "isa-debug-exit,iobase=0xf4,iosize=1")
	command.Stderr = complaints
	command.WaitDelay = time.Second
	command.ExtraFiles = []*os.File{disk}
	endWithParent(command)
	ended := make(chan error, 1)
	go func() {
		runtime.LockOSThread() // Linux takes the end of the thread that started QEMU for that of the driver
		defer runtime.UnlockOSThread()
		ended <- command.Run()
	}()
	select {
	case err = <-ended:
	case <-ctx.Done():
		select {
		case err = <-ended:
		case <-time.After(2 * time.Second):
			err = context.DeadlineExceeded
		}
	}
	var exit *exec.ExitError
	switch {
	case errors.As(err, &exit) && exit.ExitCode() == probeExit:
		return ""
	case complaints.text() != "":
		return "the probe guest failed: " + complaints.text()
	case ctx.Err() != nil:
		return fmt.Sprintf("the probe guest gave no sign of life within %s", timeout)
	default:
		return fmt.Sprintf("the probe guest ended wrongly: %v", err)
	}
}
