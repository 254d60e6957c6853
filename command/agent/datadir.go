package agent

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/kilonova-cloud/kilonova/command/agent/config"
	"github.com/kilonova-cloud/kilonova/internal/filelock"
	"github.com/kilonova-cloud/kilonova/internal/wait"
)

// The locks in the data directory. Each process of a split agent takes one, and a whole agent with both roles takes
// both.
const (
	AgentLock  = "agent.lock"
	ClientLock = "client.lock"
)

// ServerEntries are the files and directories in the data directory that belong to the server.
var ServerEntries = []string{"audit", "backup-passphrase", "backups", "cluster-member", "pki", "serf.snapshot",
	"serf.snapshot.compact", "server", "server-id", "servers.json", AddressFile, BootstrapSecretFile, ResetSecretFile}

// ClientDirs returns the directories that have the disks of guests, unless settings name others.
func ClientDirs(c *config.Config) []string { return []string{c.Client.StateDir, driverDir(c, "")} }

// releaseTime is how long a starting agent waits for its locks and its RPC address. If an agent is killed while it
// starts a program, the new process keeps them open for a moment.
const releaseTime = 2 * time.Second

// takeReleased repeats take while it fails with the error held, for at most releaseTime. It returns the last result.
func takeReleased[T any](held error, take func() (T, error)) (taken T, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), releaseTime)
	defer cancel()
	_ = wait.Poll(ctx, wait.Every(releaseTime/100), func() (bool, error) { // take's error says more than a timeout
		taken, err = take()
		return !errors.Is(err, held), nil
	})
	return taken, err
}

// lockDataDir makes sure that only one process at a time uses the data of each role.
func (a *agent) lockDataDir() error {
	var names []string
	if a.config.Only != config.ClientRole {
		names = append(names, AgentLock)
	}
	if a.config.Server.Enabled && a.config.RunsClient() {
		names = append(names, ClientLock)
	}
	for _, name := range names {
		f, err := takeReleased(filelock.ErrHeld, func() (*filelock.Lock, error) {
			return filelock.Take(filepath.Join(a.config.DataDir, name))
		})
		if errors.Is(err, filelock.ErrHeld) {
			err = fmt.Errorf("data directory %s is in use by another agent", a.config.DataDir)
		}
		if err != nil {
			a.unlockDataDir()
			return err
		}
		a.locks = append(a.locks, f)
	}
	return nil
}

func (a *agent) unlockDataDir() {
	for _, f := range a.locks {
		_ = f.Close()
	}
	a.locks = nil
}

// ReadSecret reads a secret that a server has written into its data directory. It refuses a link, by which a server
// could make root send it any file.
func ReadSecret(path string) ([]byte, error) {
	named, err := os.Lstat(path)
	if err != nil {
		return nil, err
	}
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	if opened, err := f.Stat(); err != nil || !os.SameFile(named, opened) {
		return nil, fmt.Errorf("%s is a link, or has just been replaced", path)
	}
	return io.ReadAll(f)
}
