package fence

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"
)

// Command runs an operator's program. For an Agent, exit code 0 means that the host is off.
type Command struct {
	Host string   // passed as KILONOVA_FENCE_HOST
	Args []string // the program and its arguments
}

// PowerOff implements Agent. It discards the program's output, which may contain credentials.
func (c Command) PowerOff(ctx context.Context) error { return c.run(ctx) }

// Power implements Switch, for a program that reads KILONOVA_POWER_ACTION.
func (c Command) Power(ctx context.Context, action Action) error {
	return c.run(ctx, "KILONOVA_POWER_ACTION="+string(action))
}

func (c Command) run(ctx context.Context, env ...string) error {
	cmd := exec.CommandContext(ctx, c.Args[0], c.Args[1:]...)
	cmd.Env = slices.Concat(os.Environ(), env, []string{"KILONOVA_FENCE_HOST=" + c.Host})
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("run %s: %w", c.Args[0], cmp.Or(ctx.Err(), err))
	}
	return nil
}
