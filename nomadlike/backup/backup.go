// Package backup reads and writes the files of "kilonova operator snapshot". A file has a line that
// names the format, a line with Info as JSON, the state, and the SHA-256 of all these. It has no
// Raft peers, so any cluster can restore it.
package backup

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"iter"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

const magic = "kilonova snapshot 1\n"

// MaxBytes limits the size of a file, which servers hold in memory during a restore.
const MaxBytes = 1 << 30

// Info describes the state in a file.
type Info struct {
	SavedAt   time.Time `json:"saved_at"`
	Version   string    `json:"version"` // of the server that wrote the file
	ClusterID string    `json:"cluster_id"`
	Region    string    `json:"region"`
	Index     uint64    `json:"index"`
	Hosts     int       `json:"hosts"`
	Instances int       `json:"instances"`
	Running   int       `json:"running_operations"`
}

// Write writes a file with the state r.
func Write(w io.Writer, r state.Reader, version string, now time.Time) error {
	cluster := settings.GetClusterSettings(r)
	info, err := json.Marshal(Info{SavedAt: now.UTC(), Version: version, ClusterID: cluster.ClusterID,
		Region: cluster.Region, Index: r.Index(), Hosts: count(instances.Hosts(r)),
		Instances: count(instances.AllInstances(r)), Running: count(instances.ActiveOperations(r))})
	if err != nil {
		return err
	}
	sum := sha256.New()
	summed := io.MultiWriter(w, sum)
	if _, err := fmt.Fprintf(summed, "%s%s\n", magic, info); err != nil {
		return err
	}
	if err := r.Persist(summed); err != nil {
		return err
	}
	_, err = w.Write(sum.Sum(nil))
	return err
}

func count[T any](all iter.Seq[T]) (n int) {
	for range all {
		n++
	}
	return n
}

// File is a file with a correct checksum.
type File struct {
	Info
	State []byte // as written by state.Reader.Persist
}

// Parse verifies the size and the checksum of a file. The result points into data.
func Parse(data []byte) (*File, error) {
	if len(data) > MaxBytes {
		return nil, structs.Errorf(structs.KindTooLarge, "the snapshot is too large (want at most %d bytes)", MaxBytes)
	}
	if !bytes.HasPrefix(data, []byte(magic)) {
		return nil, structs.Errorf(structs.KindInvalid,
			"not a snapshot (want a file from `kilonova operator snapshot save`)")
	}
	end := len(data) - sha256.Size
	if end < len(magic) || sha256.Sum256(data[:end]) != [sha256.Size]byte(data[end:]) {
		return nil, structs.Errorf(structs.KindInvalid,
			"the snapshot is damaged or incomplete: its checksum does not match")
	}
	info, rest, _ := bytes.Cut(data[len(magic):end], []byte("\n"))
	f := &File{State: rest}
	if err := json.Unmarshal(info, &f.Info); err != nil {
		return nil, structs.Errorf(structs.KindInvalid, "cannot decode the snapshot's description: %w", err)
	}
	return f, nil
}

// Decode returns a new store with the file's state.
func (f *File) Decode() (*state.Store, error) {
	store := state.NewStore()
	if err := store.Restore(bytes.NewReader(f.State)); err != nil {
		return nil, structs.Errorf(structs.KindInvalid, "cannot decode the snapshot: %w", err)
	}
	return store, nil
}
