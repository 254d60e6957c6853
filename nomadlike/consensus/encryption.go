package consensus

import (
	"encoding/binary"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/kilonova-cloud/kilonova/nomadlike/rootkey"
)

// loadKeys returns the keys for the directory's files; none if rootFile is "".
func (d raftDir) loadKeys(rootFile string) (*rootkey.Ring, error) {
	if rootFile == "" {
		return new(rootkey.Ring), nil
	}
	_, err := os.Stat(d.log())
	return rootkey.Load(rootFile, filepath.Join(string(d), "data-keys"), errors.Is(err, fs.ErrNotExist))
}

// Keys returns the keys that encrypt the log and the snapshots.
func (n *Node) Keys() *rootkey.Ring { return n.keys }

// position is the label that ties encrypted data to its place in the log.
func position(term, index uint64) []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, term), index)
}

// sealedSnapshots encrypts snapshots on the disk. Raft sees and sends them decrypted, because each
// server has its own data keys.
type sealedSnapshots struct {
	raft.SnapshotStore
	keys *rootkey.Ring
}

// Create begins a snapshot.
func (s sealedSnapshots) Create(version raft.SnapshotVersion, index, term uint64, peers raft.Configuration,
	peersIndex uint64, transport raft.Transport) (raft.SnapshotSink, error) {
	file, err := s.SnapshotStore.Create(version, index, term, peers, peersIndex, transport)
	if err != nil {
		return nil, err
	}
	plain, err := s.keys.SealStream(file, position(term, index))
	if err != nil {
		return nil, errors.Join(err, file.Cancel())
	}
	return &sealedSink{file, plain, sync.OnceValue(plain.Close)}, nil
}

// Open returns a snapshot with its decrypted size.
func (s sealedSnapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	meta, file, err := s.SnapshotStore.Open(id)
	if err != nil {
		return nil, nil, err
	}
	return s.decrypt(meta, file)
}

// decrypt takes ownership of the file, and changes meta.Size.
func (s sealedSnapshots) decrypt(meta *raft.SnapshotMeta,
	file io.ReadCloser) (*raft.SnapshotMeta, io.ReadCloser, error) {
	plain, size, err := s.keys.OpenStream(file, meta.Size, position(meta.Term, meta.Index))
	if err != nil {
		return nil, nil, errors.Join(err, file.Close())
	}
	meta.Size = size
	return meta, struct {
		io.Reader
		io.Closer
	}{plain, file}, nil
}

type sealedSink struct {
	raft.SnapshotSink
	plain io.Writer
	flush func() error // acts once, because Raft closes a sink twice
}

func (s *sealedSink) Write(p []byte) (int, error) { return s.plain.Write(p) }

func (s *sealedSink) Close() error {
	if err := s.flush(); err != nil {
		return errors.Join(err, s.Cancel())
	}
	return s.SnapshotSink.Close()
}
