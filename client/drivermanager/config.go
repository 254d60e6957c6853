// Package drivermanager starts driver plugins, supervises them, and re-attaches to the plugins of
// an earlier agent. It gives the agent one driver.Driver per host, which stays valid when the
// plugin process restarts.
package drivermanager

import (
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"
)

// Config configures one plugin process.
type Config struct {
	// Name is the driver's name, such as libvirt. File names in StateDir contain it, so it must not
	// have path separators.
	Name string
	// Command is the plugin's argv. The default is this program with the arguments "driver" and
	// Name.
	Command []string
	// Env is added to the agent's environment for the plugin.
	Env []string
	// StateDir has the plugin's socket and the record with which a later agent re-attaches to it.
	// The directory is created for the agent's user only. Only one agent at a time may use it.
	StateDir string
	// DataDir is the directory for the driver's own files, created for the agent's user only. If
	// "", the driver has none.
	DataDir string
	// ImagesDir is the directory of the image cache. It is passed to the driver.
	ImagesDir string
	// LogFile is the file to which the plugin's stderr is appended. The plugin keeps it open, so
	// rotate it by copying and truncating. The default is StateDir/NAME.log.
	LogFile string
	// Logger may be nil.
	Logger hclog.Logger

	// StartTimeout limits the time for starting the plugin. 0 is 30 s.
	StartTimeout time.Duration
	// OrphanTimeout is the time after which a plugin without an agent exits. 0 is the plugin's
	// default, 15 minutes.
	OrphanTimeout time.Duration
	// MinBackoff and MaxBackoff limit the delay before a crashed plugin is started again. The delay
	// doubles with each crash, and returns to MinBackoff after the plugin has run for a minute. The
	// defaults are 100 ms and 30 s.
	MinBackoff, MaxBackoff time.Duration
	// FingerprintTimeout is the time after which a driver without a fingerprint is unhealthy. It
	// begins when the driver is configured and when its stream of fingerprints ends. 0 is 30 s.
	FingerprintTimeout time.Duration
	// PingInterval is the interval of health checks. See hungAfter and killAfter. 0 is 1 s.
	PingInterval time.Duration
	// Urgent, if set, reports whether a process that hangs must be replaced without further waiting.
	Urgent func() bool
}

const (
	// stableAfter is the time without a crash after which the restart delay is reset.
	stableAfter = time.Minute

	defaultFingerprintTimeout = 30 * time.Second
)

func (c *Config) setDefaults() error {
	if c.Name == "" || strings.ContainsAny(c.Name, `/\`) || strings.HasPrefix(c.Name, ".") {
		return fmt.Errorf("invalid driver plugin name %q (want a plain name, for example \"libvirt\")", c.Name)
	}
	if c.StateDir == "" {
		return fmt.Errorf("driver plugin %s: StateDir is required", c.Name)
	}
	dir, err := filepath.Abs(c.StateDir)
	if err != nil {
		return fmt.Errorf("driver plugin %s: %w", c.Name, err)
	}
	c.StateDir = dir
	if err := os.MkdirAll(c.StateDir, 0o700); err != nil {
		return fmt.Errorf("driver plugin %s: %w", c.Name, err)
	}
	if err := makeDataDir(c.DataDir); err != nil {
		return fmt.Errorf("driver plugin %s: %w", c.Name, err)
	}
	if c.Command, err = commandOf(c.Name, c.Command); err != nil {
		return err
	}
	if c.LogFile == "" {
		c.LogFile = filepath.Join(c.StateDir, c.Name+".log")
	}
	if c.Logger == nil {
		c.Logger = hclog.NewNullLogger()
	}
	c.Logger = c.Logger.With("driver", c.Name)
	for d, v := range map[*time.Duration]time.Duration{
		&c.StartTimeout: defaultStartTimeout, &c.MinBackoff: 100 * time.Millisecond, &c.MaxBackoff: 30 * time.Second,
		&c.PingInterval: time.Second, &c.FingerprintTimeout: defaultFingerprintTimeout,
	} {
		if *d <= 0 {
			*d = v
		}
	}
	c.MaxBackoff = max(c.MaxBackoff, c.MinBackoff)
	return nil
}

// makeDataDir creates a driver's data directory and its parent. Other users can pass through the
// parent but not list it, because a driver may open its own directory for the hypervisor's user.
func makeDataDir(dir string) error {
	if dir == "" {
		return nil
	}
	if err := os.MkdirAll(filepath.Dir(dir), 0o711); err != nil {
		return err
	}
	if err := os.Mkdir(dir, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return nil
}

// commandOf returns the plugin's argv. The default is the driver in this program.
func commandOf(name string, command []string) ([]string, error) {
	if len(command) == 0 {
		self, err := os.Executable()
		if err != nil {
			return nil, fmt.Errorf("driver plugin %s: %w", name, err)
		}
		return []string{self, "driver", name}, nil
	}
	if command[0] == "" {
		return nil, errors.New("driver plugin " + name + ": the command is empty")
	}
	return slices.Clone(command), nil
}

// newToken returns a new secret with which an agent authenticates to its plugin.
func newToken() string {
	var b [24]byte
	_, _ = rand.Read(b[:]) // never fails
	return hex.EncodeToString(b[:])
}
