package blob

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/objects"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/plugins/atomicfile"
)

// EraFile is the name of the file in which a store of images notes the last restore.
const EraFile = "era.json"

// eraNote is the content of EraFile.
type eraNote struct {
	Era string `json:"era"` // of the state that the store has seen last; see objects.Era
	// Unknown has the sorted hashes of the data that the store had at the restore, and that no state has named since.
	Unknown []string `json:"unknown,omitempty"`
	// KeepUntil is only read. Release 0.2.0 set it after a restore, in place of Unknown.
	KeepUntil time.Time `json:"keep_until,omitzero"`
}

// Unknown keeps the data in a store of images that a restored state does not name, until an operator deletes it. That
// state may be the wrong one, and records of backups can be imported. Unknown keeps everything until Observe is
// called. Its methods may be called concurrently.
type Unknown struct {
	// ID and Place are those of the store's record in the state. They are constant.
	ID, Place string

	mu    sync.Mutex
	note  eraNote
	bytes int64
}

// Observe takes a linearizable state and the store's EraFile, which is nil if there is none. unnamed lists the data in
// the store that the state does not need. Observe returns what to write to the file, or nil. If that write fails, the
// next call comes to the same result.
func (u *Unknown) Observe(r state.Reader, file []byte, unnamed func() ([]Info, error)) (changed []byte, err error) {
	var old eraNote
	_ = json.Unmarshal(file, &old) // a damaged file has no era, and so counts as a restore
	note := eraNote{Era: objects.Era(r)}
	restored := !old.KeepUntil.IsZero() || (old.Era != note.Era && (file != nil || state.IndexOffset(r) > 0))
	record := backups.GetUnknown(r, u.ID)
	deleted := record != nil && record.Delete
	var found []Info
	if !deleted && (restored || len(old.Unknown) > 0) {
		found, err = unnamed()
		if err != nil {
			return nil, err
		}
	}
	var bytes int64
	for _, b := range found {
		if _, noted := slices.BinarySearch(old.Unknown, b.SHA512); noted || restored {
			note.Unknown = append(note.Unknown, b.SHA512)
			bytes += b.Size
		}
	}
	slices.Sort(note.Unknown)
	u.mu.Lock()
	defer u.mu.Unlock()
	u.note, u.bytes = note, bytes
	// The era of a new cluster changes when that gets its id, which is no restore.
	isNew := settings.GetClusterSettings(r).ClusterID == ""
	same := old.Era == note.Era && slices.Equal(old.Unknown, note.Unknown)
	if !restored && (isNew || same) {
		return nil, nil
	}
	return json.Marshal(note)
}

// Keeps reports whether data that r does not need must stay all the same.
func (u *Unknown) Keeps(r state.Reader, sha string) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.note.Era != objects.Era(r) { // the state was restored after Observe
		return true
	}
	_, noted := slices.BinarySearch(u.note.Unknown, sha)
	return noted
}

// Outdated reports whether a restore, or an operator's deletion, has come after the last Observe.
func (u *Unknown) Outdated(r state.Reader) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	record := backups.GetUnknown(r, u.ID)
	return u.note.Era != objects.Era(r) || (record != nil && record.Delete && len(u.note.Unknown) > 0)
}

// Report records the result of the last Observe in the state, if that has seen r.
func (u *Unknown) Report(ctx context.Context, p fsm.Proposer, r state.Reader) error {
	u.mu.Lock()
	found := backups.Unknown{ID: u.ID, Kind: backups.UnknownImages, Place: u.Place, Files: len(u.note.Unknown),
		Bytes: u.bytes}
	observed := u.note.Era == objects.Era(r)
	u.mu.Unlock()
	if !observed {
		return nil
	}
	return ReportUnknown(ctx, p, r, &found)
}

// ReportUnknown records the unknown data of a place, unless r has that record already.
func ReportUnknown(ctx context.Context, p fsm.Proposer, r state.Reader, found *backups.Unknown) error {
	var old backups.Unknown
	if record := backups.GetUnknown(r, found.ID); record != nil {
		old = *record
	}
	if (old.Files == found.Files && old.Bytes == found.Bytes) || !settings.Reached(r, fsm.FormatKeeping) {
		return nil
	}
	_, err := backups.ReportUnknown.Propose(ctx, p, found)
	return err
}

// Unknown returns the store's Unknown, whose ID and Place its owner sets.
func (s *Store) Unknown() *Unknown { return &s.unknown }

// observe calls Observe with the store's EraFile. After an error the store may still remove blobs,
// which a full disk needs.
func (s *Store) observe(r state.Reader) error {
	path := filepath.Join(s.dir, EraFile)
	file, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("image store: %w", err)
	}
	changed, err := s.unknown.Observe(r, file, func() ([]Info, error) {
		all, err := s.List()
		needed := s.needed(r)
		return slices.DeleteFunc(all, func(b Info) bool { return needed(b.SHA512) }), err
	})
	if changed == nil {
		return err
	}
	if err := atomicfile.Write(path, changed, 0o600); err != nil {
		return fmt.Errorf("image store: %w", err)
	}
	return nil
}
