package blob

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/objects"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/plugins/atomicfile"
)

// KeepUnknown is how long the data of objects, images and volume backups stays after a restore whose
// state lacks their records. That state may be the wrong one, and records of backups can be imported.
const KeepUnknown = 7 * 24 * time.Hour

// EraFile is the name of the file in which a store of images notes the last restore.
const EraFile = "era.json"

// eraNote is the content of EraFile.
type eraNote struct {
	Era string `json:"era"` // of the state that the store has seen last; see objects.Era
	// KeepUntil ends KeepUnknown. It is zero if the store has seen no restore.
	KeepUntil time.Time `json:"keep_until"`
}

// Unknown applies KeepUnknown to a store of images. Hashes do not tell in which era their data was
// stored, so after a restore it keeps all data for which it has seen no record. The zero Unknown keeps
// everything until Observe is called. Its methods may be called concurrently.
type Unknown struct {
	mu   sync.Mutex
	note eraNote
	// named has the hashes that images have had since the restore. A restart forgets them, which only
	// delays the removal of a deleted image's data.
	named map[string]bool
}

// Observe takes a linearizable state and the store's EraFile, which is nil if there is none. It returns
// what to write to that file, or nil. If that write fails, the next call begins KeepUnknown again.
func (u *Unknown) Observe(r state.Reader, file []byte, now time.Time) (changed []byte) {
	var note eraNote
	_ = json.Unmarshal(file, &note) // a damaged file has no era, and so counts as a restore
	if era := objects.Era(r); note.Era != era {
		note = eraNote{Era: era}
		if file != nil || state.IndexOffset(r) > 0 {
			note.KeepUntil = now.Add(KeepUnknown).UTC()
		}
		// The era of a new cluster changes when that gets its id, which is no restore.
		if settings.GetClusterSettings(r).ClusterID != "" || !note.KeepUntil.IsZero() {
			changed, _ = json.Marshal(note) // of a text and a time
		}
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.note.Era != note.Era || u.named == nil {
		u.named = map[string]bool{}
	}
	u.note = note
	if !now.Before(note.KeepUntil) {
		u.named = nil
		return changed
	}
	for i := range images.Images(r) {
		u.named[i.SHA512] = true
	}
	return changed
}

// Keeps reports whether data that r does not need must stay all the same.
func (u *Unknown) Keeps(r state.Reader, sha string) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.note.Era != objects.Era(r) { // the state was restored after Observe
		return true
	}
	return u.named != nil && !u.named[sha]
}

// observe calls Observe with the store's EraFile. After an error the store may still remove blobs,
// which a full disk needs.
func (s *Store) observe(r state.Reader) error {
	path := filepath.Join(s.dir, EraFile)
	file, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("image store: %w", err)
	}
	changed := s.unknown.Observe(r, file, time.Now())
	if changed == nil {
		return nil
	}
	if err := atomicfile.Write(path, changed, 0o600); err != nil {
		return fmt.Errorf("image store: %w", err)
	}
	return nil
}
