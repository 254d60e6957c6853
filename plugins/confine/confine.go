// Package confine runs the programs that parse the images of users.
//
// On Linux such a program has limited memory, none of the agent's environment, and no way to gain
// privileges. If the agent is a root that can change its user, the program runs under a user id that has no
// account. It gets its files as descriptors, so their owners and folders stay as they are.
package confine

import (
	"context"
	"encoding/json"
	"errors"
	"math/rand/v2"
	"os"
	"os/exec"
	"sync"
	"syscall"
	"time"
)

const (
	// FirstUser is the lowest user id of a program. Neither distributions nor systemd assign ids from here on.
	FirstUser = 0x70000000
	users     = 1 << 24
	// HeaderTimeout is enough for a program that reads only the header of an image.
	HeaderTimeout = 2 * time.Minute
	// copyTimeout ends a program whose caller has set no earlier deadline.
	copyTimeout = 24 * time.Hour
)

// Node is a block node with its children, in the form of QEMU's BlockdevOptions.
type Node = map[string]any

// Name returns the name under which QEMU's programs open a node.
func Name(n Node) string {
	text, _ := json.Marshal(n) // of strings and nodes
	return "json:" + string(text)
}

// Cmd is one run of a program. Call Close in any case.
type Cmd struct {
	*exec.Cmd
	// User is the id of the user and of the group. The default is a random one, so that programs cannot
	// reach each other.
	User int
	// Groups are further groups of the user.
	Groups []uint32
	// MemoryMiB limits the program's data. Default: 2048.
	MemoryMiB int
	// Grace is the time between SIGTERM and SIGKILL when the context of Run ends. Default: SIGKILL at once.
	Grace time.Duration

	trusted bool            // the program keeps the agent's user
	files   map[string]bool // of MayRead and MayWrite, by path: whether it is writable
	outputs []*os.File
	servers sync.WaitGroup
}

// Command prepares a program. The caller appends to Args.
func Command(program string, args ...string) *Cmd {
	c := &Cmd{Cmd: exec.Command(program, args...), User: FirstUser + 1 + rand.IntN(users), MemoryMiB: 2048}
	c.Env, c.WaitDelay = environment(), 10*time.Second
	return c
}

// Trusted is Command for a program that parses no image of a user, and keeps the agent's user.
func Trusted(program string, args ...string) *Cmd {
	c := Command(program, args...)
	c.trusted = true
	return c
}

// Run runs the program until it ends or ctx does. The error is then that of ctx.
func (c *Cmd) Run(ctx context.Context) error {
	if _, err := exec.LookPath(c.Path); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, copyTimeout)
	defer cancel()
	if c.files != nil && !CanLimit(ctx, c.Path) {
		c.files = nil
	}
	err := c.run(ctx)
	if err != nil && ctx.Err() != nil {
		return ctx.Err()
	}
	return err
}

// RunOn runs one of QEMU's programs and closes it. Its last arguments are the image from, and the Output to
// unless that is "".
func (c *Cmd) RunOn(ctx context.Context, from, to string) (err error) {
	defer func() { err = errors.Join(err, c.Close()) }()
	input, err := c.Input(from)
	if err != nil {
		return err
	}
	c.Args = append(c.Args, Name(Node{"file": input}))
	if to != "" {
		if to, err = c.Output(to); err != nil {
			return err
		}
		c.Args = append(c.Args, to)
	}
	return c.Run(ctx)
}

// wait waits for the started program, and calls kill if ctx ends first.
func (c *Cmd) wait(ctx context.Context, kill func()) error {
	ended := make(chan error, 1)
	go func() { ended <- c.Wait() }()
	select {
	case err := <-ended:
		return err
	case <-ctx.Done():
	}
	if c.Grace > 0 && c.Process.Signal(syscall.SIGTERM) == nil {
		select {
		case err := <-ended:
			return err
		case <-time.After(c.Grace):
		}
	}
	kill()
	return <-ended
}

// Close releases the program's files, and makes its outputs private.
func (c *Cmd) Close() (err error) {
	for _, f := range c.outputs {
		err = errors.Join(err, f.Chmod(0o600))
	}
	for _, f := range c.ExtraFiles {
		err = errors.Join(err, f.Close())
	}
	c.servers.Wait()
	c.outputs, c.ExtraFiles = nil, nil
	return err
}
