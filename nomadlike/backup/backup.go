// Package backup reads and writes the files of "kilonova operator snapshot". A file has a line that
// names the format, a line with Info as JSON, the encrypted Content, and the SHA-256 of all these. It
// has no Raft peers, so any cluster can restore it.
package backup

import (
	"bytes"
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"iter"
	"time"

	"golang.org/x/crypto/argon2"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/rootkey"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// A file begins with a line that names its format. Format 1, without compression, is only read.
const (
	magic      = "kilonova snapshot 2\n"
	firstMagic = "kilonova snapshot 1\n"
)

// Limits of a file and of the state in it. Servers hold both in memory during a restore.
const (
	MaxBytes      = 1 << 30
	MaxStateBytes = 8 << 30
)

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
	Salt      string    `json:"salt"` // for the key from the passphrase
}

// Content is the part of a file that the passphrase protects.
type Content struct {
	State []byte            `codec:"s"` // as written by state.Reader.Persist
	Keys  map[string][]byte `codec:"k"` // the servers' key files, by name
}

// storedContent is Content as a file has it. In the first format, only Content.State has the state.
type storedContent struct {
	Content
	Compressed compressed `codec:"z"`
}

// MinPassphrase is the least number of bytes in a passphrase.
const MinPassphrase = 12

// key derives the key of a file with Argon2id, and the second set of parameters of RFC 9106.
func (i *Info) key(passphrase string) []byte {
	return argon2.IDKey([]byte(passphrase), []byte(i.Salt), 3, 64<<10, 4, rootkey.Size)
}

// otherBytes is the room in a file for the keys and the description.
const otherBytes = 1 << 20

// Create returns a file with the state r and the key files.
func Create(r state.Reader, keys map[string][]byte, passphrase, version string, now time.Time) ([]byte, error) {
	if len(passphrase) < MinPassphrase {
		return nil, structs.Errorf(structs.KindInvalid, "the passphrase has %d characters (want at least %d)",
			len(passphrase), MinPassphrase)
	}
	snapshot, err := compress(r, MaxStateBytes, MaxBytes-otherBytes)
	if err != nil {
		return nil, err
	}
	content, err := structs.Encode(storedContent{Content{Keys: keys}, snapshot})
	if err != nil {
		return nil, err
	}
	info := Describe(r, version, now)
	info.Salt = rand.Text()
	line, err := json.Marshal(info)
	if err != nil {
		return nil, err
	}
	file := rootkey.Encrypt(fmt.Appendf(nil, "%s%s\n", magic, line), info.key(passphrase), content, line)
	sum := sha256.Sum256(file)
	return append(file, sum[:]...), nil
}

// Describe returns the description of a state. Backups do not count as running, because their end harms nothing.
func Describe(r state.Reader, version string, now time.Time) Info {
	cluster := settings.GetClusterSettings(r)
	running := state.Where(instances.ActiveOperations(r), func(op *instances.Operation) bool {
		return !op.Kind.Yields()
	})
	return Info{SavedAt: now.UTC(), Version: version, ClusterID: cluster.ClusterID, Region: cluster.Region,
		Index: r.Index(), Hosts: count(instances.Hosts(r)), Instances: count(instances.AllInstances(r)),
		Running: count(running)}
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
	infoLine, sealed []byte
}

// Parse verifies the size and the checksum of a file. The result points into data.
func Parse(data []byte) (*File, error) {
	if len(data) > MaxBytes {
		return nil, structs.Errorf(structs.KindTooLarge, "the snapshot is too large (want at most %d bytes)", MaxBytes)
	}
	if !bytes.HasPrefix(data, []byte(magic)) && !bytes.HasPrefix(data, []byte(firstMagic)) {
		return nil, structs.Errorf(structs.KindInvalid,
			"not a snapshot (want a file from `kilonova operator snapshot save`)")
	}
	end := len(data) - sha256.Size
	if end < len(magic) || sha256.Sum256(data[:end]) != [sha256.Size]byte(data[end:]) {
		return nil, structs.Errorf(structs.KindInvalid,
			"the snapshot is damaged or incomplete: its checksum does not match")
	}
	info, rest, _ := bytes.Cut(data[len(magic):end], []byte("\n"))
	f := &File{infoLine: info, sealed: rest}
	if err := json.Unmarshal(info, &f.Info); err != nil {
		return nil, structs.Errorf(structs.KindInvalid, "cannot decode the snapshot's description: %w", err)
	}
	return f, nil
}

// Open decrypts the content and verifies that this program can read the state.
// A wrong passphrase is KindInvalid.
func (f *File) Open(passphrase string) (*Content, error) {
	plain, err := rootkey.Decrypt(f.key(passphrase), f.sealed, f.infoLine)
	if err != nil {
		return nil, structs.Errorf(structs.KindInvalid,
			"wrong passphrase (want the one that the snapshot was saved with)")
	}
	var c storedContent
	if err = structs.Decode(plain, &c); err == nil && c.State == nil {
		c.State, err = c.Compressed.expand()
	}
	if err == nil {
		err = state.NewStore().Restore(bytes.NewReader(c.State))
	}
	if err != nil {
		return nil, structs.Errorf(structs.KindInvalid, "cannot decode the snapshot: %w", err)
	}
	return &Content{c.State, c.Keys}, nil
}
