//go:build !windows

package client

import (
	"context"
	"os"
	"os/exec"
)

// bootID returns an id that Linux chooses anew at each boot.
func bootID() ([]byte, error) { return os.ReadFile("/proc/sys/kernel/random/boot_id") }

func uptimeText(ctx context.Context) ([]byte, error) {
	cmd := exec.CommandContext(ctx, "uptime")
	cmd.Env = append(os.Environ(), "LC_ALL=C")
	return cmd.Output()
}
