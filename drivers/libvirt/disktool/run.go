// Package disktool runs the programs that make and change the disks of guests: qemu-img, LVM and rbd.
package disktool

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"time"

	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// Run executes a program and returns what it printed. The error carries the program's own words.
// The program is killed when ctx ends.
func Run(ctx context.Context, program string, args ...string) ([]byte, error) {
	var stdout, stderr bytes.Buffer
	command := exec.CommandContext(ctx, program, args...)
	command.Stdout, command.Stderr = &stdout, &stderr
	command.Env = append(os.Environ(), "LC_ALL=C")
	if command.Err != nil { // mkfs and mkswap are in folders that an ordinary user's PATH lacks
		for _, dir := range []string{"/usr/sbin/", "/sbin/"} {
			if _, err := os.Stat(dir + program); err == nil {
				command.Path, command.Err = dir+program, nil
				break
			}
		}
	}
	// A killed program's children may hold the pipes open.
	command.WaitDelay = 2 * time.Second
	if err := cmp.Or(command.Run(), ctx.Err()); err != nil {
		return nil, failure(ctx, program, err, stderr.String())
	}
	return stdout.Bytes(), nil
}

// failure explains the error of a program.
func failure(ctx context.Context, program string, err error, stderr string) error {
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case errors.Is(err, exec.ErrNotFound):
		return driver.Errorf(driver.KindInternal,
			"%s is not installed on this host (Debian: qemu-utils, e2fsprogs, util-linux, lvm2, xfsprogs, "+
				"dosfstools, ntfs-3g, open-iscsi, multipath-tools, nvme-cli, ceph-common)", program)
	case strings.Contains(stderr, "No space left on device"):
		return fmt.Errorf("%s: %w", program, syscall.ENOSPC)
	}
	return fmt.Errorf("%s: %w: %s", program, err, strings.ReplaceAll(strings.TrimSpace(stderr), "\n", "; "))
}
