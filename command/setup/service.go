package setup

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"time"
)

// ErrNeedsWindows is the error of the commands for the Windows service on other systems.
var ErrNeedsWindows = errors.New("this command needs Windows (want systemctl and the package on Linux)")

// Agent runs an agent until ctx ends, and reads its configuration again for each value of reload. It
// passes the patterns of further log files to bound, which limits their size from then on.
type Agent func(ctx context.Context, reload <-chan os.Signal, bound func(pattern string)) error

// Listens returns nil if the agent accepts connections for RPC.
func (m *Machine) Listens(ctx context.Context) error {
	conn, err := (&net.Dialer{Timeout: 5 * time.Second}).DialContext(ctx, "tcp", m.RPC.Advertise)
	if err != nil {
		return err
	}
	return conn.Close()
}

// startTimeout is how long an agent may take to answer after its start.
const startTimeout = 3 * time.Minute

// Start appends the step that starts the service, at once and at each boot, and waits until ready
// returns nil. It adds no step if before is empty and the service is enabled, running and ready.
func (m *Machine) Start(ctx context.Context, before []Step, ready func(context.Context) error) []Step {
	bootstrapping := exists(bootstrapFile) && m.TLS.Auto
	if len(before) == 0 && !bootstrapping && enabled(ctx) && active(ctx) && ready(ctx) == nil {
		return nil
	}
	step := startStep("start the agent, also at each boot")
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
			source, log := logEnd(ctx, 15)
			return fmt.Errorf("%w; the end of %s:\n%s", err, source, log)
		}
		return m.endBootstrap()
	}
	return append(before, step)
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
