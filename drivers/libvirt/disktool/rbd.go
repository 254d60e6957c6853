package disktool

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// The exit codes of rbd are Linux's error numbers.
const (
	exitMissing = 2
	exitBusy    = 16
	exitExists  = 17
)

// cephxKey matches a key, which Ceph may quote when it cannot parse it.
var cephxKey = regexp.MustCompile(`AQ[0-9A-Za-z+/]{16,}=*`)

// Ceph runs the programs rbd and ceph on one pool.
type Ceph struct {
	Pool, ConfigFile, User, KeyFile string

	mu          sync.Mutex // guards the last answer of Space
	measured    time.Time
	total, free int64
}

// Key returns the user's key. It reads it each time, so that a new key needs no restart.
func (c *Ceph) Key() ([]byte, error) {
	text, err := os.ReadFile(c.KeyFile)
	if err != nil {
		return nil, driver.Errorf(driver.KindInternal, "read rbd_key_file: %v", err)
	}
	key, err := base64.StdEncoding.DecodeString(strings.TrimSpace(string(text)))
	if err != nil || len(key) == 0 {
		return nil, driver.Errorf(driver.KindInternal, "invalid key in %s (want base64, as ceph auth get-key prints it)",
			c.KeyFile)
	}
	return key, nil
}

// cephError is the failure of a program.
type cephError struct {
	text string
	code int // 0 if the program has not reached the pool
}

func (e *cephError) Error() string { return e.text }

func hasCode(err error, code int) bool {
	var failure *cephError
	return errors.As(err, &failure) && failure.code == code
}

// IsMissing reports whether an error of a Ceph says that an image or snapshot does not exist.
func IsMissing(err error) bool { return hasCode(err, exitMissing) }

func ignoreMissing(err error) error {
	if IsMissing(err) {
		return nil
	}
	return err
}

func (c *Ceph) run(ctx context.Context, program string, args ...string) ([]byte, error) {
	// By default Ceph's clients wait five minutes for a monitor.
	out, err := Run(ctx, program, slices.Concat([]string{"--id", c.User, "--conf", c.ConfigFile, "--keyfile", c.KeyFile,
		"--keyring", os.DevNull, "--client_mount_timeout=15"}, args)...)
	var exit *exec.ExitError
	if !errors.As(err, &exit) {
		return out, err
	}
	failure := &cephError{text: cephxKey.ReplaceAllString(err.Error(), "(key)")}
	if !strings.Contains(failure.text, "couldn't connect") && !strings.Contains(failure.text, "error opening pool") {
		failure.code = exit.ExitCode()
	}
	return nil, failure
}

// rbd runs a command that prints nothing of use. With the settings, a snapshot or image that has clones
// can be removed: Ceph keeps it out of sight until the last clone is gone.
func (c *Ceph) rbd(ctx context.Context, args ...string) error {
	_, err := c.run(ctx, "rbd", append([]string{"--rbd_default_clone_format=2",
		"--rbd_move_parent_to_trash_on_remove=true"}, args...)...)
	return err
}

// query decodes the output of a command, if it has any.
func (c *Ceph) query(ctx context.Context, result any, program string, args ...string) error {
	out, err := c.run(ctx, program, append(args, "--format", "json")...)
	if err != nil || strings.TrimSpace(string(out)) == "" {
		return err
	}
	if err := json.Unmarshal(out, result); err != nil {
		return fmt.Errorf("the answer of %s %s is not understood: %w", program, args[0], err)
	}
	return nil
}

func (c *Ceph) spec(image string) string { return c.Pool + "/" + image }

// List returns the images whose names begin with a prefix.
func (c *Ceph) List(ctx context.Context, prefix string) (names []string, err error) {
	err = c.query(ctx, &names, "rbd", "ls", c.Pool)
	return slices.DeleteFunc(names, func(name string) bool { return !strings.HasPrefix(name, prefix) }), err
}

// Create makes an empty image of size bytes.
func (c *Ceph) Create(ctx context.Context, image string, size int64) error {
	return c.rbd(ctx, "create", "--size", fmt.Sprintf("%dB", size), c.spec(image))
}

// Clone makes an image of a snapshot, which is written IMAGE@NAME. It gets the notes of its parent.
func (c *Ceph) Clone(ctx context.Context, snapshot, image string) error {
	return c.rbd(ctx, "clone", c.spec(snapshot), c.spec(image))
}

// Flatten copies into a clone what it shares with its parents.
func (c *Ceph) Flatten(ctx context.Context, image string) error {
	return c.rbd(ctx, "flatten", "--no-progress", c.spec(image))
}

// HasClones reports whether an image has clones, visible or not.
func (c *Ceph) HasClones(ctx context.Context, image string) (bool, error) {
	var clones []struct{}
	err := c.query(ctx, &clones, "rbd", "children", "--all", c.spec(image))
	return len(clones) > 0, err
}

// Rename reports whether an image got a name, which it does unless the name is taken.
func (c *Ceph) Rename(ctx context.Context, from, to string) (bool, error) {
	err := c.rbd(ctx, "rename", c.spec(from), c.spec(to))
	if hasCode(err, exitExists) {
		return false, nil
	}
	return err == nil, err
}

// Grow enlarges an image to size bytes. It never shrinks one.
func (c *Ceph) Grow(ctx context.Context, image string, size int64) error {
	var info struct{ Size int64 }
	if err := c.query(ctx, &info, "rbd", "info", c.spec(image)); err != nil || info.Size >= size {
		return err
	}
	return c.rbd(ctx, "resize", "--no-progress", "--size", fmt.Sprintf("%dB", size), c.spec(image))
}

// Remove removes an image with its snapshots. A missing one is success.
func (c *Ceph) Remove(ctx context.Context, image string) error {
	err := c.rbd(ctx, "snap", "purge", "--no-progress", c.spec(image))
	// Ceph counts a QEMU that was killed as a user for another 30 seconds.
	for deadline := time.Now().Add(45 * time.Second); err == nil; {
		err = c.rbd(ctx, "rm", "--no-progress", c.spec(image))
		if !hasCode(err, exitBusy) || time.Now().After(deadline) {
			break
		}
		select {
		case <-time.After(2 * time.Second):
			err = nil
		case <-ctx.Done():
			err = ctx.Err()
		}
	}
	return ignoreMissing(err)
}

// Snap makes a snapshot, which is written IMAGE@NAME, in place of one with that name.
func (c *Ceph) Snap(ctx context.Context, snapshot string) error {
	if err := c.Unsnap(ctx, snapshot); err != nil {
		return err
	}
	return c.rbd(ctx, "snap", "create", c.spec(snapshot))
}

// Unsnap removes a snapshot. A missing one is success.
func (c *Ceph) Unsnap(ctx context.Context, snapshot string) error {
	return ignoreMissing(c.rbd(ctx, "snap", "rm", "--no-progress", c.spec(snapshot)))
}

// RollBack gives an image the size and content of its snapshot.
func (c *Ceph) RollBack(ctx context.Context, snapshot string) error {
	return c.rbd(ctx, "snap", "rollback", "--no-progress", c.spec(snapshot))
}

// Notes returns the metadata of an image.
func (c *Ceph) Notes(ctx context.Context, image string) (notes map[string]string, err error) {
	err = c.query(ctx, &notes, "rbd", "image-meta", "list", c.spec(image))
	return notes, err
}

// Note sets a key in the metadata of an image, or with "" removes it.
func (c *Ceph) Note(ctx context.Context, image, key, value string) error {
	if value == "" {
		return ignoreMissing(c.rbd(ctx, "image-meta", "remove", c.spec(image), key))
	}
	return c.rbd(ctx, "image-meta", "set", c.spec(image), key, value)
}

// Space returns the size of the pool and its free part, in bytes, as of the last half minute.
func (c *Ceph) Space(ctx context.Context) (total, free int64, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Since(c.measured) < 30*time.Second {
		return c.total, c.free, nil
	}
	if _, err := c.Key(); err != nil {
		return 0, 0, err
	}
	var df struct {
		Pools []struct {
			Name  string
			Stats struct {
				Stored int64
				Free   int64 `json:"max_avail"`
			}
		}
	}
	ctx, cancel := context.WithTimeout(ctx, 20*time.Second)
	defer cancel()
	if err := c.query(ctx, &df, "ceph", "df"); err != nil {
		return c.total, 0, fmt.Errorf("ask Ceph for the pool %s: %w", c.Pool, err)
	}
	for _, p := range df.Pools {
		if p.Name == c.Pool {
			c.measured, c.total, c.free = time.Now(), p.Stats.Stored+p.Stats.Free, p.Stats.Free
			return c.total, c.free, nil
		}
	}
	return 0, 0, fmt.Errorf("the Ceph cluster has no pool %s", c.Pool)
}
