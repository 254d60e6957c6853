package agent

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"time"

	"github.com/kilonova-cloud/kilonova/command/agent/config"
	"github.com/kilonova-cloud/kilonova/nomadlike/rpc"
)

// A split agent runs its two roles in two processes, so that only the client needs root. To the cluster it is one
// agent: the server process has the ports, gossip and the certificate, and relays the calls for the client through
// a socket.

// SharedMode is that of a split agent's data directory. It belongs to root and the server's group, and the sticky
// bit keeps the server from replacing the client's entries.
const SharedMode = fs.ModeSticky | 0o771

func (a *agent) clientSocket() string { return filepath.Join(a.config.DataDir, "client.sock") }

// checkSharing takes the data directory back for a whole agent. For a client process it refuses directories that
// are not root's.
func (a *agent) checkSharing() error {
	c := a.config
	info, err := os.Stat(c.DataDir)
	switch {
	case err != nil:
		return err
	case c.Only == "" && ownedByRoot(info) && info.Mode()&^fs.ModeDir == SharedMode:
		// The next split must hand over all that this agent writes.
		return os.Chmod(c.DataDir, 0o711)
	case c.Only != config.ClientRole || os.Geteuid() != 0:
		return nil
	}
	for _, dir := range append(ClientDirs(c), c.Client.Volumes.Dir) {
		if info, err := os.Lstat(dir); err == nil && filepath.Dir(dir) == c.DataDir && !ownedByRoot(info) {
			return fmt.Errorf("%s does not belong to root, so the server may have made it (want it moved away)", dir)
		}
	}
	return nil
}

// relayToClient is the server process's end of the socket.
func (a *agent) relayToClient() {
	pool := rpc.NewPool(nil)
	pool.SetDialer(func(ctx context.Context, path string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", path)
	})
	a.rpc.Relay("Client.", pool, a.clientSocket())
}

// listenForServer is the client process's end. Callers count as servers there, so the socket gets its mode in a
// private directory.
func (a *agent) listenForServer() error {
	private, err := os.MkdirTemp(a.config.DataDir, ".")
	if err != nil {
		return err
	}
	defer os.RemoveAll(private)
	staged := filepath.Join(private, "s")
	l, err := net.ListenUnix("unix", &net.UnixAddr{Name: staged})
	if err != nil {
		return fmt.Errorf("socket for the server process: %w", err)
	}
	l.SetUnlinkOnClose(false)
	a.rpc = rpc.NewServerOn(l, nil, a.logger)
	a.rpcAddr = a.config.RPC.Advertise
	a.pool.SetDialer(func(ctx context.Context, addr string) (net.Conn, error) {
		if addr == a.rpcAddr { // the advertised address may not lead here, as behind NAT
			addr = a.config.RPC.Bind
		}
		return (&net.Dialer{Timeout: 5 * time.Second}).DialContext(ctx, "tcp", addr)
	})
	if err := errors.Join(os.Chmod(staged, 0o600), shareWithWriters(staged, a.config.DataDir)); err != nil {
		return err
	}
	// plain rename: a socket does not outlast a loss of power
	return os.Rename(staged, a.clientSocket())
}
