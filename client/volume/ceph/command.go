package ceph

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"

	"github.com/kilonova-cloud/kilonova/client/volume"
	"github.com/kilonova-cloud/kilonova/client/volume/program"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// The exit codes of rbd are Linux's error numbers.
const (
	exitMissing = 2
	exitExists  = 17
	exitNoSpace = 28
	exitQuota   = 122
)

// errExists is in the error for a name that is taken.
var errExists = errors.New("the name is taken")

// cephxKey matches a key, which Ceph may quote when it cannot parse a keyring.
var cephxKey = regexp.MustCompile(`AQ[0-9A-Za-z+/]{16,}=*`)

// env returns the variables of all clients. QEMU has no option for a keyring.
func (p *pool) env() []string {
	if p.cfg.Keyring == "" {
		return nil
	}
	return []string{"CEPH_KEYRING=" + p.cfg.Keyring}
}

// run executes rbd or ceph and returns its output.
func (p *pool) run(ctx context.Context, name string, args ...string) ([]byte, error) {
	cmd := exec.CommandContext(ctx, name, "--id", p.cfg.User)
	if p.cfg.ConfigFile != "" {
		cmd.Args = append(cmd.Args, "--conf", p.cfg.ConfigFile)
	}
	cmd.Args, cmd.Env = append(cmd.Args, args...), append(os.Environ(), p.env()...)
	out, err := program.Output(cmd)
	if err == nil {
		return out, nil
	}
	var exit *exec.ExitError
	if ctx.Err() != nil {
		err = structs.Errorf(structs.KindUnavailable, "the Ceph cluster has not answered: %w", ctx.Err())
	} else if errors.As(err, &exit) {
		err = failure(name, exit.ExitCode(), string(exit.Stderr))
	}
	return nil, structs.Errorf(structs.KindOf(volume.Classify(err)), "%s %s: %w", name, args[0], err)
}

// failure returns the error for the exit code and the messages of a program.
func failure(name string, code int, messages string) error {
	messages = cephxKey.ReplaceAllString(strings.TrimSpace(messages), "(key)")
	// A missing keyring or pool has the same code as a missing image.
	connected := name == "rbd" && !strings.Contains(messages, "couldn't connect") &&
		!strings.Contains(messages, "error opening pool")
	if lines := strings.Split(messages, "\n"); len(lines) > 2 { // the others repeat the first
		messages = lines[0] + " ... " + lines[len(lines)-1]
	}
	switch {
	case connected && code == exitMissing:
		return structs.Errorf(structs.KindNotFound, "%s", messages)
	case connected && code == exitExists:
		return fmt.Errorf("%w: %s", errExists, messages)
	case connected && (code == exitNoSpace || code == exitQuota):
		return structs.Errorf(structs.KindNoCapacity, "%s", messages)
	}
	return fmt.Errorf("exit code %d: %s", code, messages)
}

// query runs a command that changes nothing, and decodes its output, if there is any, into result.
func (p *pool) query(ctx context.Context, result any, name string, args ...string) error {
	out, err := p.run(ctx, name, append(args, "--format", "json")...)
	if err != nil || len(bytes.TrimSpace(out)) == 0 {
		return err
	}
	if err := json.Unmarshal(out, result); err != nil {
		return fmt.Errorf("cannot parse the output of %s %s: %w", name, args[0], err)
	}
	return nil
}

// change runs a command that changes something.
func (p *pool) change(ctx context.Context, name string, args ...string) error {
	if err := p.step(); err != nil {
		return err
	}
	_, err := p.run(ctx, name, args...)
	return err
}

func ignoreMissing(err error) error {
	if structs.IsKind(err, structs.KindNotFound) {
		return nil
	}
	return err
}
