package agent

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/kilonova-cloud/kilonova/command/agent/config"
	"github.com/kilonova-cloud/kilonova/nomadlike/consensus"
	"github.com/kilonova-cloud/kilonova/nomadlike/rpc"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// RecoverRaft makes the server with this configuration a cluster of one, and returns the log index
// of its state. It fails while its agent or that of another server runs.
func RecoverRaft(ctx context.Context, c *config.Config) (uint64, error) {
	if !c.Server.Enabled {
		return 0, errors.New("the configuration is not that of a server")
	}
	dir := filepath.Join(c.DataDir, "server")
	if _, err := os.Stat(dir); err != nil {
		return 0, fmt.Errorf("no Raft data to recover: %w", err)
	}
	a := &agent{config: new(*c)}
	a.config.Only = config.ServerRole // its user cannot take the client's lock
	if err := a.lockDataDir(); err != nil {
		return 0, fmt.Errorf("%w: stop the agent first, and run this command as its user", err)
	}
	defer a.unlockDataDir()
	if err := a.checkOthersStopped(ctx); err != nil {
		return 0, err
	}
	id, err := persistentID(filepath.Join(c.DataDir, "server-id"))
	if err != nil {
		return 0, err
	}
	return consensus.Recover(dir, c.RootKeyFile(), consensus.Peer{ID: structs.ServerID(id), Addr: c.RPC.Advertise},
		c.Server.RaftSkipEntries...)
}

// checkOthersStopped fails if another server answers. The recovered server would become its leader,
// and overwrite changes that a majority has acknowledged.
func (a *agent) checkOthersStopped(ctx context.Context) (err error) {
	if t := a.config.TLS; t.RPC || t.Auto {
		if a.tls, err = rpc.NewTLS(a.tlsFiles(t)); err != nil {
			return err
		}
	}
	pool := rpc.NewPool(a.tls)
	defer pool.Close()
	addr, err := a.files().RunningServer(ctx, pool)
	if addr != "" {
		return fmt.Errorf("the server at %s is running, so nothing was changed: if it has a leader, no recovery is "+
			"needed; otherwise stop all servers first", addr)
	}
	return err
}
