package consensus

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/kilonova-cloud/kilonova/nomadlike/rootkey"
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func checksum(e *raft.Log) []byte {
	head := binary.BigEndian.AppendUint64([]byte{byte(e.Type)}, e.Index)
	head = binary.BigEndian.AppendUint64(head, e.Term)
	return binary.BigEndian.AppendUint32(nil, crc32.Update(crc32.Checksum(head, castagnoli), castagnoli, e.Data))
}

// summedLogs encrypts each entry and stores a checksum in its otherwise unused Extensions. Raft sees
// neither. Entries that older versions wrote have none, and are accepted.
type summedLogs struct {
	raft.LogStore
	dir    raftDir
	path   string // of the log
	snaps  raft.SnapshotStore
	keys   *rootkey.Ring
	logger hclog.Logger
}

// StoreLog stores one entry.
func (l summedLogs) StoreLog(e *raft.Log) error { return l.StoreLogs([]*raft.Log{e}) }

// StoreLogs stores copies of the entries, because other goroutines read the originals.
func (l summedLogs) StoreLogs(es []*raft.Log) error {
	summed := make([]*raft.Log, len(es))
	for i, e := range es {
		c := *e
		c.Data = l.keys.Seal(e.Data, position(e.Term, e.Index))
		c.Extensions = checksum(&c)
		summed[i] = &c
	}
	return l.LogStore.StoreLogs(summed)
}

// GetLog reads and verifies an entry. A damaged one counts as missing if a snapshot includes it, so
// that a leader sends the snapshot instead.
func (l summedLogs) GetLog(index uint64, e *raft.Log) error {
	err := l.read(index, e)
	if err == nil || errors.Is(err, raft.ErrLogNotFound) {
		return err
	}
	if snaps, _ := l.snaps.List(); len(snaps) > 0 && index <= snaps[0].Index {
		l.logger.Warn("damaged log entry ignored, a snapshot includes it", "file", l.path, "error", err)
		return raft.ErrLogNotFound
	}
	return l.dir.damaged(l.path, err)
}

func (l summedLogs) read(index uint64, e *raft.Log) error {
	*e = raft.Log{}
	if err := l.LogStore.GetLog(index, e); errors.Is(err, raft.ErrLogNotFound) {
		return err // Raft compares it with ==
	} else if err != nil {
		return fmt.Errorf("entry %d: %w", index, err)
	}
	if e.Index != index || len(e.Extensions) > 0 && !bytes.Equal(e.Extensions, checksum(e)) {
		return fmt.Errorf("entry %d does not match its checksum", index)
	}
	plain, err := l.keys.Open(e.Data, position(e.Term, e.Index))
	if err != nil {
		return fmt.Errorf("entry %d: %w", index, err)
	}
	e.Data, e.Extensions = plain, nil
	return nil
}
