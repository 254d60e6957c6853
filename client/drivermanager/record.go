package drivermanager

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/kilonova-cloud/kilonova/plugins/atomicfile"
)

// record has the data with which a later agent re-attaches to a plugin. It is written without the
// address directly after the process was started, and again after the handshake. It is removed when
// the process has exited.
type record struct {
	Name string `json:"name"`
	PID  int    `json:"pid"`
	// StartTime, BootID and PID together identify the process.
	StartTime       string    `json:"start_time"`
	BootID          string    `json:"boot_id"`
	Network         string    `json:"network,omitempty"`
	Address         string    `json:"address,omitempty"` // "" if the handshake was not completed
	ProtocolVersion int       `json:"protocol_version,omitempty"`
	Token           string    `json:"token"`
	SocketDir       string    `json:"socket_dir"`
	Command         []string  `json:"command"`
	Program         string    `json:"program"` // see programStamp
	LaunchedAt      time.Time `json:"launched_at"`
}

func recordPath(c *Config) string { return filepath.Join(c.StateDir, c.Name+".plugin.json") }

// loadRecord returns the record of the last plugin process, or nil if no record exists. After an
// error the caller can start a new plugin: the old process exits by itself after its orphan
// timeout.
func loadRecord(c *Config) (*record, error) {
	raw, err := os.ReadFile(recordPath(c))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	r := &record{}
	if err := json.Unmarshal(raw, r); err != nil {
		return nil, fmt.Errorf("%s: %w", recordPath(c), err)
	}
	if r.PID <= 1 || r.Name != c.Name {
		return nil, fmt.Errorf("%s: invalid record of process %d of plugin %q (want plugin %q)", recordPath(c), r.PID,
			r.Name, c.Name)
	}
	return r, nil
}

// save replaces the record on disk atomically. Only the agent's user can read the file, because it
// has the token.
func (r *record) save(c *Config) error {
	raw, err := json.MarshalIndent(r, "", "  ")
	if err != nil {
		return err
	}
	return atomicfile.Write(recordPath(c), raw, 0o600)
}

// forget removes the files of an exited plugin from StateDir, except its log.
func (r *record) forget(c *Config) {
	if r.SocketDir != "" {
		if err := os.RemoveAll(r.SocketDir); err != nil {
			c.Logger.Warn("cannot remove the socket directory of an exited plugin", "error", err)
		}
	}
	if err := os.Remove(recordPath(c)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		c.Logger.Warn("cannot remove the record of an exited plugin", "error", err)
	}
}

// outdated returns the reason why a running plugin must be replaced, or "" if the agent can use it.
func (r *record) outdated(c *Config, supported map[int]bool) string {
	switch {
	case r.Address == "":
		return "its start was not completed"
	case !slices.Equal(r.Command, c.Command):
		return "its command has changed"
	case r.Program != programStamp(c.Command[0]):
		return "its program has changed"
	case !supported[r.ProtocolVersion]:
		return fmt.Sprintf("it uses version %d of the protocol, which this agent does not support", r.ProtocolVersion)
	}
	return ""
}

func (r *record) addr() (net.Addr, error) {
	switch r.Network {
	case "unix":
		return net.ResolveUnixAddr("unix", r.Address)
	case "tcp":
		return net.ResolveTCPAddr("tcp", r.Address)
	}
	return nil, fmt.Errorf("unknown network %q", r.Network)
}

// programStamp returns a string that changes when the program is replaced, so that an agent does
// not continue to use an old plugin after an upgrade.
func programStamp(path string) string {
	info, err := os.Stat(path)
	if err != nil {
		return ""
	}
	return fmt.Sprintf("%d@%d", info.Size(), info.ModTime().UnixNano())
}
