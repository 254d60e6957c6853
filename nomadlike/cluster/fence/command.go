package fence

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
)

// Command is an Agent that runs an operator's program. Exit code 0 means that the host is off.
type Command struct {
	Host string   // passed as KILONOVA_FENCE_HOST
	Args []string // the program and its arguments
}

// PowerOff implements Agent. It discards the program's output, which may contain credentials.
func (c Command) PowerOff(ctx context.Context) error {
	cmd := exec.CommandContext(ctx, c.Args[0], c.Args[1:]...)
	cmd.Env = append(os.Environ(), "KILONOVA_FENCE_HOST="+c.Host)
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("run %s: %w", c.Args[0], cmp.Or(ctx.Err(), err))
	}
	return nil
}
