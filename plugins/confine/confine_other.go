//go:build !linux

package confine

import (
	"context"
	"os"
)

func environment() []string { return append(os.Environ(), "LC_ALL=C") }

// Input returns the node of a file. Only Linux restricts the program.
func (c *Cmd) Input(path string) (Node, error) { return Node{"driver": "file", "filename": path}, nil }

func hasLandlock() bool { return false }

// Output returns path.
func (c *Cmd) Output(path string) (string, error) { return path, nil }

// Give does nothing: the program runs as the agent's user.
func (c *Cmd) Give(string) error { return nil }

func (c *Cmd) run(ctx context.Context) error {
	if err := c.Start(); err != nil {
		return err
	}
	return c.wait(ctx, func() { _ = c.Process.Kill() })
}
