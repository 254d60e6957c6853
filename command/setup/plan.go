// Package setup changes a machine so that systemd or Windows runs an agent on it: files, configuration
// and service. Its functions return steps for what is still missing, so that a caller can show them
// first, and a second run continues an interrupted one.
package setup

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"
)

// Step is one change.
type Step struct {
	Text   string // an imperative, in one line
	Detail string // lines to show before the user agrees, such as the content of a file
	Do     func(context.Context) error
}

// Shell returns a step that runs shell commands, and stops at the first one that fails.
func Shell(text string, commands ...string) Step {
	script := strings.Join(commands, "\n")
	return Step{Text: text, Detail: script, Do: func(ctx context.Context) error { return runScript(ctx, script) }}
}

// run returns the output of a program. Its error has the output, too.
func run(ctx context.Context, program string, args ...string) (string, error) {
	out, err := exec.CommandContext(ctx, program, args...).CombinedOutput()
	text := strings.TrimSpace(string(out))
	if err != nil {
		return text, fmt.Errorf("%w: %s", err, text)
	}
	return text, nil
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

func holds(path string, data []byte) bool {
	old, err := os.ReadFile(path)
	return err == nil && bytes.Equal(old, data)
}
