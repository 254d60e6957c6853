package setup

import (
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"
	"time"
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

// startTimeout is how long an agent may take to answer after its start.
const startTimeout = 3 * time.Minute

// Start appends the step that starts the service, at once and at each boot, and waits until ready
// returns nil. It adds no step if before is empty and the service is enabled, running and ready.
func (m *Machine) Start(ctx context.Context, before []Step, ready func(context.Context) error) []Step {
	enabled, _ := run(ctx, "systemctl", "is-enabled", "kilonova")
	bootstrapping := exists(bootstrapFile) && m.TLS.Auto
	if len(before) == 0 && !bootstrapping && enabled == "enabled" && active(ctx) && ready(ctx) == nil {
		return nil
	}
	step := Shell("start the agent, also at each boot", "systemctl enable --now kilonova")
	if nat := m.Client.Network.NAT(); nat.IsValid() && m.Client.Enabled {
		step.Detail += fmt.Sprintf("\n(it turns on net.ipv4.ip_forward, and routes %s from the new bridge kilonova0)",
			nat.Masked())
	}
	start := step.Do
	step.Do = func(ctx context.Context) error {
		err := start(ctx)
		if err == nil {
			err = await(ctx, ready)
		}
		if err != nil {
			log, _ := run(ctx, "journalctl", "--unit", "kilonova", "--lines", "15", "--output", "cat", "--no-pager")
			return fmt.Errorf("%w; the end of `journalctl -u kilonova`:\n%s", err, log)
		}
		return m.endBootstrap()
	}
	return append(before, step)
}

func active(ctx context.Context) bool {
	_, err := run(ctx, "systemctl", "is-active", "--quiet", "kilonova")
	return err == nil
}

// await waits until ready returns nil, and fails early if the agent ends.
func await(ctx context.Context, ready func(context.Context) error) error {
	deadline := time.Now().Add(startTimeout)
	for {
		select {
		case <-time.After(500 * time.Millisecond):
		case <-ctx.Done():
			return ctx.Err()
		}
		if !active(ctx) {
			return errors.New("the agent has ended")
		}
		if err := ready(ctx); err == nil || time.Now().After(deadline) {
			return err
		}
	}
}
