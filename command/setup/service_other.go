//go:build !windows

package setup

import (
	"context"
	"errors"
	"os"
	"runtime"
	"strconv"
)

// Supported returns why this process cannot set the machine up, or nil.
func Supported() error {
	switch {
	case runtime.GOOS != "linux" || !exists("/run/systemd/system"):
		return errors.New("this machine does not run systemd (want Linux with systemd; elsewhere, run `kilonova " +
			"agent` yourself)")
	case os.Geteuid() != 0:
		return errors.New("this command changes the machine (want root, for example by sudo)")
	}
	return nil
}

func runScript(ctx context.Context, script string) error {
	_, err := run(ctx, "sh", "-ec", script)
	return err
}

func startStep(text string) Step { return Shell(text, "systemctl enable --now kilonova") }

func enabled(ctx context.Context) bool {
	state, _ := run(ctx, "systemctl", "is-enabled", "kilonova")
	return state == "enabled"
}

func active(ctx context.Context) bool {
	return unitActive(ctx, "kilonova") && (!isSplit() || unitActive(ctx, "kilonova-server"))
}

func unitActive(ctx context.Context, name string) bool {
	_, err := run(ctx, "systemctl", "is-active", "--quiet", name)
	return err == nil
}

// logEnd returns where the agent's log is, and its last lines.
func logEnd(ctx context.Context, lines int) (source, text string) {
	text, _ = run(ctx, "journalctl", "--unit", "kilonova*", "--lines", strconv.Itoa(lines), "--output", "cat",
		"--no-pager")
	return "`journalctl -u 'kilonova*'`", text
}

// Remove fails, because this system is not Windows.
func Remove() ([]Step, error) { return nil, ErrNeedsWindows }

// Reload fails, because this system is not Windows.
func Reload() error { return ErrNeedsWindows }

// Serve fails, because this system is not Windows.
func Serve(context.Context, Agent) error { return ErrNeedsWindows }
