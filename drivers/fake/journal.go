package fake

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/url"
	"os"
	"path/filepath"

	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// entry is one line of the journal; exactly one field is set.
type entry struct {
	Guest *guest     `json:"g,omitempty"`
	Gone  *grave     `json:"d,omitempty"`
	Host  *hostState `json:"h,omitempty"`
	Block *block     `json:"b,omitempty"`
}

type grave struct {
	ID         string `json:"id"`
	Generation uint64 `json:"gen"`
}

// journal is an append-only file of entries, the last of each guest counting. One write for each
// change and no fsync: it is there for the death of the process, which takes nothing that write has
// taken, not for that of the machine.
type journal struct {
	path      string
	file      *os.File // nil while it is not open
	staysOpen bool
	lock      string // path of the lock file
	size      int64  // bytes in file
	base      int64  // bytes right after the last compaction
}

// compactAfter is how much a journal may grow past four times its compacted size.
const compactAfter = 16 << 20

func journalPath(dir, host string) string {
	name := "guests"
	if host != "" {
		name += "-" + url.PathEscape(host)
	}
	return filepath.Join(dir, name+".journal")
}

// openLocked makes the config's state_dir the driver's and loads what an earlier process left
// there.
func (d *Driver) openLocked(c *Config) error {
	if c.StateDir == "" {
		return nil
	}
	if err := os.MkdirAll(c.StateDir, 0o700); err != nil {
		return invalid("fake driver: state_dir: %v", err)
	}
	j, err := lockJournal(c.StateDir, c.Host)
	if err != nil {
		return driver.Errorf(driver.KindUnavailable, "fake driver: cannot lock %s (does another driver use it?): %v",
			journalPath(c.StateDir, c.Host), err)
	}
	if err := j.load(d.replayLocked); err != nil {
		_ = j.unlock()
		return driver.Errorf(driver.KindInternal, "fake driver: %v", err)
	}
	if d.journal = j; j.size == 0 {
		return nil // the first change creates the file
	}
	if err := d.compactLocked(); err != nil {
		d.journal = nil
		_ = j.unlock()
		return driver.Errorf(driver.KindInternal, "fake driver: %v", err)
	}
	return nil
}

// load reads every whole line. A torn last line is that of a process that died in its write, whose
// call was not answered.
func (j *journal) load(replay func(*entry)) error {
	f, err := os.Open(j.path)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer f.Close()
	r := bufio.NewReaderSize(f, 1<<16)
	for n := 1; ; n++ {
		line, err := r.ReadBytes('\n')
		j.size += int64(len(line))
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		e := &entry{}
		if err := json.Unmarshal(line, e); err != nil {
			return fmt.Errorf("%s, line %d is damaged: %w; remove the file to start without guests", j.path, n, err)
		}
		replay(e)
	}
}

func (d *Driver) replayLocked(e *entry) {
	switch {
	case e.Guest != nil:
		d.guests[e.Guest.ID] = e.Guest
	case e.Gone != nil:
		delete(d.guests, e.Gone.ID)
		delete(d.written, e.Gone.ID)
		d.graves.put(e.Gone.ID, e.Gone.Generation)
	case e.Host != nil:
		d.host = *e.Host
	case e.Block != nil:
		d.applyLocked(e.Block)
	}
}

// putLocked writes a guest down. The caller has changed it already: when the write fails the call
// fails, and the agent's repetition writes again.
func (d *Driver) putLocked(g *guest) error {
	d.timeRunLocked(g)
	return d.appendLocked(&entry{Guest: g})
}

func (d *Driver) putHostLocked() error {
	if !d.host.Powered {
		d.endAllDisksLocked("the host has no power")
	}
	return d.appendLocked(&entry{Host: &d.host})
}

// buryLocked forgets a guest but for its generation.
func (d *Driver) buryLocked(id string, generation uint64) error {
	if g := d.guests[id]; g != nil && g.State == stateIncoming && d.journal != nil {
		_ = os.Remove(wire{Arrivals: d.arrivals()}.awaited(id)) // the source learns that nobody waits for it here
	}
	d.cancelRunLocked(id)
	delete(d.guests, id)
	delete(d.written, id)
	d.graves.put(id, generation)
	return d.appendLocked(&entry{Gone: &grave{ID: id, Generation: generation}})
}

func (d *Driver) appendLocked(e *entry) error {
	d.observer.notify(e)
	j := d.journal
	if j == nil {
		return nil
	}
	line, err := json.Marshal(e)
	if err != nil {
		return driver.Errorf(driver.KindInternal, "fake driver: %v", err)
	}
	if err := j.write(append(line, '\n')); err != nil {
		return driver.Errorf(driver.KindExhausted, "fake driver: %v", err)
	}
	if j.size > 4*j.base+compactAfter {
		return d.compactLocked()
	}
	return nil
}

// write appends a line. After an error it leaves no part of it.
func (j *journal) write(line []byte) (err error) {
	if j.file == nil {
		if j.file, err = os.OpenFile(j.path, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600); err != nil {
			return err
		}
	}
	if !j.staysOpen {
		defer j.closeFile()
	}
	if _, err := j.file.Write(line); err != nil {
		_ = j.file.Truncate(j.size)
		return err
	}
	j.size += int64(len(line))
	return nil
}

func (j *journal) closeFile() {
	if j.file != nil {
		_ = j.file.Close() // each write has reported its own error
		j.file = nil
	}
}

// compactLocked rewrites the journal as the current state and nothing else. The old file stays
// until the new one is whole.
func (d *Driver) compactLocked() error {
	j := d.journal
	f, err := os.OpenFile(j.path+".new", os.O_CREATE|os.O_TRUNC|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	defer f.Close()
	w := bufio.NewWriterSize(f, 1<<16)
	enc := json.NewEncoder(w)
	if err := enc.Encode(&entry{Host: &d.host}); err != nil {
		return err
	}
	for _, id := range d.graves.order {
		if err := enc.Encode(&entry{Gone: &grave{ID: id, Generation: d.graves.gens[id]}}); err != nil {
			return err
		}
	}
	for _, g := range d.guests {
		if err := enc.Encode(&entry{Guest: g}); err != nil {
			return err
		}
	}
	for b := range d.writtenBlocksLocked {
		if err := enc.Encode(&entry{Block: b}); err != nil {
			return err
		}
	}
	if err := w.Flush(); err != nil {
		return err
	}
	info, err := f.Stat()
	if err != nil {
		return err
	}
	j.closeFile() // Windows renames no open file, and replaces none
	if err := f.Close(); err != nil {
		return err
	}
	// plain rename: simulated guests need not outlast a loss of power
	if err := os.Rename(j.path+".new", j.path); err != nil {
		return err
	}
	j.size, j.base = info.Size(), info.Size()
	return nil
}

func (j *journal) close() error {
	j.closeFile()
	return j.unlock()
}
