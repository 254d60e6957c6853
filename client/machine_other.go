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

// machineStopping asks systemd whether it is shutting the machine down.
func machineStopping(ctx context.Context) bool {
	state, _ := exec.CommandContext(ctx, "systemctl", "is-system-running").Output() // it fails unless that is "running"
	return string(state) == "stopping\n"
}
