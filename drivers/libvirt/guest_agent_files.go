package libvirt

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"time"

	"github.com/kilonova-cloud/kilonova/internal/wait"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// agentFiles returns the user's files if the guest's agent is to write them.
func (c *InjectConfig) agentFiles(spec *driver.InstanceSpec) []driver.File {
	if !c.InjectByAgent || !announcesAgent(spec) || isWindows(spec.Properties()) {
		return nil
	}
	return spec.Files
}

// sendFiles removes from c the files that the agent has written.
func (h *host) sendFiles(ctx context.Context, g *guest, c *credentials) (err error) {
	c.Files = slices.DeleteFunc(c.Files, func(f driver.File) bool {
		failed := h.sendFile(ctx, g, f)
		if failed != nil {
			err = errors.Join(err, fmt.Errorf("write %.100q: %w", f.Path, failed))
		}
		return failed == nil
	})
	return err
}

// sendFile uses the guest's shell, because the agent's own commands make no folders, and new files that all
// users can write.
func (h *host) sendFile(ctx context.Context, g *guest, f driver.File) error {
	const script = `umask 022 && mkdir -p "${1%/*}/" && umask 077 && cat >"$1"`
	var process struct {
		PID int `json:"pid"`
	}
	if err := h.agentCommand(ctx, g, agentTimeout, "guest-exec", map[string]any{"path": "/bin/sh",
		"arg":        []string{"-c", script, "sh", path.Join("/", f.Path)},
		"input-data": append([]byte{}, f.Contents...)}, &process); err != nil {
		return err
	}
	for wait.Sleep(h.ctx, 50*time.Millisecond) {
		status := struct {
			Exited   bool
			ExitCode int
		}{ExitCode: -1} // the agent sends no exit code if a signal has ended the shell
		if err := h.agentCommand(ctx, g, agentTimeout, "guest-exec-status", process, &status); err != nil {
			return err
		}
		if status.Exited && status.ExitCode != 0 {
			return fmt.Errorf("the guest's shell ended with the status %d", status.ExitCode)
		}
		if status.Exited {
			return nil
		}
	}
	return h.ctx.Err()
}
