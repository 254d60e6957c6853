package agent

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/kilonova-cloud/kilonova/command/agent/config"
	"github.com/kilonova-cloud/kilonova/nomadlike/consensus"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// RecoverRaft makes the server with this configuration a cluster of one, and returns the log index
// of its state. It fails while the agent runs.
func RecoverRaft(c *config.Config) (uint64, error) {
	if !c.Server.Enabled {
		return 0, errors.New("the configuration is not that of a server")
	}
	dir := filepath.Join(c.DataDir, "server")
	if _, err := os.Stat(dir); err != nil {
		return 0, fmt.Errorf("no Raft data to recover: %w", err)
	}
	a := &agent{config: c}
	if err := a.lockDataDir(); err != nil {
		return 0, fmt.Errorf("%w: stop the agent first, and run this command as its user", err)
	}
	defer a.lock.Close()
	id, err := persistentID(filepath.Join(c.DataDir, "server-id"))
	if err != nil {
		return 0, err
	}
	return consensus.Recover(dir, c.RootKeyFile(), consensus.Peer{ID: structs.ServerID(id), Addr: c.RPC.Advertise})
}
