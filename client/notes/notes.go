// Package notes keeps small records about the guests of a host, for a restored state that does not know them.
package notes

import (
	"bytes"
	"encoding/base64"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kilonova-cloud/kilonova/plugins/atomicfile"
)

// journal is the file with the notes of Add. Each line has a name, the data in Base64, and the data's CRC-32.
const journal = ".journal"

// maxOpenJournals is the number of journals that stay open in a process. The others are opened for each note, so that
// thousands of simulated hosts do not use up its files.
const maxOpenJournals = 256

var openJournals atomic.Int32

// Folder has notes by name, which has no spaces. Each is a file, or else a line of the journal.
// A note that cannot be read counts as none. Its methods may be called concurrently.
type Folder struct {
	dir string

	mu     sync.Mutex
	files  map[string]bool
	lines  map[string][]byte
	end    *os.File             // of the journal; nil until Add needs it
	unused map[string]time.Time // since when Prune has found no use for a note; the clock of files may jump
}

// Open reads a folder, which need not exist. With "" it keeps nothing. The caller must call Close.
func Open(dir string) *Folder {
	f := &Folder{dir: dir, files: map[string]bool{}, lines: map[string][]byte{}}
	entries, _ := os.ReadDir(dir)
	for _, e := range entries {
		f.files[e.Name()] = true
	}
	if f.files[journal] {
		delete(f.files, journal)
		f.lines, _ = f.readJournal()
	}
	return f
}

func (f *Folder) path(name string) string { return filepath.Join(f.dir, filepath.Base(name)) }

func (f *Folder) readJournal() (map[string][]byte, error) {
	lines := map[string][]byte{}
	text, err := os.ReadFile(f.path(journal))
	for line := range bytes.Lines(text) {
		var name, encoded string
		var sum uint32
		if _, err := fmt.Sscanf(string(line), "%s %s %x", &name, &encoded, &sum); err != nil {
			continue
		}
		data, err := base64.StdEncoding.DecodeString(encoded)
		if err == nil && crc32.ChecksumIEEE(data) == sum {
			lines[name] = data
		}
	}
	return lines, err
}

// appendLine begins with the line break, because a crash may have cut the line before.
func appendLine(text []byte, name string, data []byte) []byte {
	return fmt.Appendf(text, "\n%s %s %x", name, base64.StdEncoding.EncodeToString(data), crc32.ChecksumIEEE(data))
}

// Read returns a note, or nil. The caller must not change it.
func (f *Folder) Read(name string) []byte {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.files[name] {
		return f.lines[name]
	}
	data, _ := os.ReadFile(f.path(name))
	return data
}

// Write stores a note that survives a loss of power.
func (f *Folder) Write(name string, data []byte) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.write(name, data)
}

func (f *Folder) write(name string, data []byte) error {
	if f.dir == "" {
		return nil
	}
	if err := os.MkdirAll(f.dir, 0o700); err != nil {
		return err
	}
	if err := atomicfile.Write(f.path(name), data, 0o600); err != nil {
		return err
	}
	f.files[name] = true
	delete(f.unused, name)
	return nil
}

// Add stores a note that may be lost with the power. A new name is appended to the journal without a sync, because a
// new file would be the largest single cost of a create. A known name is stored as by Write.
func (f *Folder) Add(name string, data []byte) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.dir == "" || f.files[name] || f.lines[name] != nil {
		return f.write(name, data)
	}
	if err := f.openJournal(); err != nil {
		return err
	}
	if openJournals.Load() > maxOpenJournals {
		defer f.closeJournal()
	}
	if _, err := f.end.Write(appendLine(nil, name, data)); err != nil {
		return err
	}
	f.lines[name] = data
	return nil
}

func (f *Folder) openJournal() (err error) {
	if f.end != nil {
		return nil
	}
	if err := os.MkdirAll(f.dir, 0o700); err != nil {
		return err
	}
	f.end, err = os.OpenFile(f.path(journal), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err == nil {
		openJournals.Add(1)
	}
	return err
}

func (f *Folder) closeJournal() {
	if f.end == nil {
		return
	}
	_ = f.end.Close() // it has no buffer
	f.end = nil
	openJournals.Add(-1)
}

// Close closes the journal.
func (f *Folder) Close() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.closeJournal()
}

// Names returns the names of all notes, in order.
func (f *Folder) Names() []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.names()
}

func (f *Folder) names() []string {
	names := slices.AppendSeq(slices.Collect(maps.Keys(f.files)), maps.Keys(f.lines))
	slices.Sort(names)
	return slices.Compact(names)
}

// Remove removes notes. One that cannot be removed stays for Prune.
func (f *Folder) Remove(names ...string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.remove(names)
}

func (f *Folder) remove(names []string) {
	// The journal comes first: a line that outlasts its file would bring an older note back.
	if slices.ContainsFunc(names, func(name string) bool { return f.lines[name] != nil }) {
		kept, err := f.readJournal() // again, because Open may have failed to read it
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return
		}
		for _, name := range names {
			delete(kept, name)
		}
		var text []byte
		for name, data := range kept {
			text = appendLine(text, name, data)
		}
		f.closeJournal()
		if err := atomicfile.Write(f.path(journal), text, 0o600); err != nil {
			return
		}
		f.lines = kept
	}
	for _, name := range names {
		if f.files[name] && os.RemoveAll(f.path(name)) == nil {
			delete(f.files, name)
		}
	}
}

// Prune removes the notes that have been unused for longer than their grace. That time counts from the first call
// that finds a note unused.
func (f *Folder) Prune(used map[string]bool, grace func(name string) time.Duration) {
	f.mu.Lock()
	defer f.mu.Unlock()
	before := f.unused
	f.unused = map[string]time.Time{}
	var old []string
	for _, name := range f.names() {
		since, known := before[name]
		switch {
		case used[name]:
		case !known:
			f.unused[name] = time.Now()
		case time.Since(since) > grace(name):
			old = append(old, name)
		default:
			f.unused[name] = since
		}
	}
	f.remove(old)
}
