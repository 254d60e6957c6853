package consensus

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/kilonova-cloud/kilonova/nomadlike/state"
)

// Recover makes the stopped server with the data in dataDir the only member of its cluster, and
// returns the index of its state. All entries of its log count as committed afterwards, because it
// cannot know which of them the lost majority had acknowledged. skip is Tuning.SkipEntries.
func Recover(dataDir, rootKeyFile string, self Peer, skip ...string) (index uint64, err error) {
	if _, err := os.Stat(filepath.Join(dataDir, "raft")); err != nil {
		return 0, fmt.Errorf("no Raft data to recover: %w", err)
	}
	logger := hclog.NewNullLogger()
	st, err := openStores(Config{DataDir: dataDir, RootKeyFile: rootKeyFile, Logger: logger}, discard)
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, st.closer.Close()) }()
	// A server that has only seen an election has a term, which RecoverCluster takes for state.
	last, logErr := st.logs.LastIndex()
	snaps, snapErr := st.snaps.List()
	if err := errors.Join(logErr, snapErr); err != nil {
		return 0, err
	}
	if last == 0 && len(snaps) == 0 {
		return 0, fmt.Errorf("no Raft data to recover: the server of %s has never received any", dataDir)
	}
	if abstains, _ := st.stable.GetUint64(abstainKey); abstains == abstaining {
		return 0, fmt.Errorf("the server of %s was still catching up and has only a part of the state: recover "+
			"another server, or restore a backup", dataDir)
	}
	pending, _ := st.stable.GetUint64(recoveredKey) // a missing key is an error
	defer func() {
		switch cause := recover().(type) {
		case nil:
		case entryPanic: // Raft has written nothing yet
			err = errors.Join(fmt.Errorf("nothing was changed: %w", cause), st.stable.SetUint64(recoveredKey, pending))
		default:
			panic(cause)
		}
	}()
	if err := st.stable.SetUint64(recoveredKey, 1); err != nil {
		return 0, err
	}
	rc := raft.DefaultConfig()
	rc.LocalID, rc.Logger = raft.ServerID(self.ID), logger
	addr, transport := raft.NewInmemTransport(raft.ServerAddress(self.Addr)) // only encodes the address
	m := &machine{store: state.NewStore(), logger: logger, skip: skip}
	members := raft.Configuration{Servers: []raft.Server{{ID: rc.LocalID, Address: addr}}}
	if err := raft.RecoverCluster(rc, m, st.logs, st.stable, st.snaps, transport, members); err != nil {
		return 0, fmt.Errorf("cannot recover %s: %w", dataDir, err)
	}
	return m.store.Index(), nil
}

// recoveredKey is 1 in the stable store from Recover until FinishRecovery.
var recoveredKey = []byte("KilonovaRecovered")

// FinishRecovery calls finish if the node's data is the result of Recover, unless an earlier call
// has succeeded.
func (n *Node) FinishRecovery(finish func() error) error {
	stable := n.votes.stable
	if pending, _ := stable.GetUint64(recoveredKey); pending == 0 { // a missing key is an error
		return nil
	}
	if err := finish(); err != nil {
		return err
	}
	return stable.SetUint64(recoveredKey, 0)
}
