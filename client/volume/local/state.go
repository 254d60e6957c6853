package local

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"

	"github.com/kilonova-cloud/kilonova/internal/secretfile"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/atomicfile"
	"github.com/kilonova-cloud/kilonova/plugins/diskspace"
)

const (
	stateFile = "state.json"
	runFile   = "run.json"
)

// state is what a host must remember about a volume across a loss of power.
type state struct {
	Generation uint64
	Frozen     []layer `json:",omitempty"` // the oldest first
	// Top is the file that takes writes. It is "" until the copy is complete.
	Top string `json:",omitempty"`
	// OpenBy is the host whose engine may have left this copy different from the others. It is set on
	// all copies before the first write, so they are equal if one lacks it.
	OpenBy structs.HostID `json:",omitempty"`
	// Boot is the boot of this host in which the copy was last opened.
	Boot string `json:",omitempty"`
	// Joining is a rebuilt copy about which this host's engine may have told the servers. It gets all
	// writes for as long as the generation is JoiningAt.
	Joining   structs.HostID `json:",omitempty"`
	JoiningAt uint64         `json:",omitempty"`
	Marks     []mark         `json:",omitempty"`
	// Noting says that the marks lack the writes of the last engine.
	Noting bool `json:",omitempty"`
}

// layer is a file that is no longer written.
type layer struct {
	File string
	// Token identifies the data of the volume up to and including this layer, on all hosts.
	Token    string
	Snapshot structs.SnapshotID `json:",omitempty"`
}

// runState describes the processes of a volume. It is written before they start, and is void after
// a reboot.
type runState struct {
	Boot       string
	Generation uint64

	Use use `json:",omitempty"`
	// Served says that guests have had a daemon since they connected. They repeat the writes that
	// were open when it ended.
	Served    bool                        `json:",omitempty"`
	Engine    *engineRecord               `json:",omitempty"`
	Forwarder *session                    `json:",omitempty"`
	Gateways  map[structs.HostID]endpoint `json:",omitempty"`
	Replica   *session                    `json:",omitempty"`
	Loan      *loan                       `json:",omitempty"`
	// Unflushed says that guests may have writes acknowledged that a copy would lose with its power.
	Unflushed bool `json:",omitempty"`
	// Listening says that the guests' socket has not been taken from the engine or forwarder.
	Listening bool `json:",omitempty"`
	// Opened are the hosts whose copies the engine has opened and not yet closed.
	Opened []structs.HostID `json:",omitempty"`
	// Settled says that no engine runs, and that the opened copies are equal.
	Settled bool `json:",omitempty"`
}

// use says why the host itself is connected to a volume.
type use string

const (
	useGuest use = "guest" // as one of Layout.Hosts
	useJob   use = "job"   // as the host of the engine
)

// session is the connection of a daemon to another host.
type session struct {
	Peer       structs.HostID
	Generation uint64
	Endpoint   endpoint
	Files      []string `json:",omitempty"` // that a replica has open
}

func (r runState) inUse() bool { return r.Use != "" || len(r.Gateways) > 0 }

// record is a value that is kept in a file.
type record[T any] struct {
	path    string
	spare   *diskspace.Spare // on the file system of path; may be nil
	writing sync.Mutex
	value   atomic.Pointer[T]
	holds   int // guarded by writing
}

// get returns the value, whose slices, maps and pointers must not be modified.
func (r *record[T]) get() (value T) {
	if p := r.value.Load(); p != nil {
		return *p
	}
	return value
}

func (r *record[T]) load() error {
	text, err := os.ReadFile(r.path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	value := new(T)
	if err == nil {
		err = json.Unmarshal(text, value)
	}
	if err != nil {
		return fmt.Errorf("cannot read %s: %w", r.path, err)
	}
	r.value.Store(value)
	return nil
}

// update gives change a deep copy of the value, and stores the result durably if it differs.
func (r *record[T]) update(step func() error, change func(*T)) error {
	r.writing.Lock()
	defer r.writing.Unlock()
	before, err := json.Marshal(r.get())
	if err != nil {
		return err
	}
	value := new(T)
	if err := json.Unmarshal(before, value); err != nil {
		return err
	}
	change(value)
	after, err := json.Marshal(value)
	if err != nil || string(after) == string(before) {
		return err
	}
	if err := step(); err != nil {
		return err
	}
	if err := r.write(after); err != nil {
		return err
	}
	if r.value.Swap(value) == nil {
		return atomicfile.Sync(filepath.Dir(filepath.Dir(r.path))) // the directory is new
	}
	return nil
}

// write also works on a full disk, where a volume must be detached or lose a copy before that frees any space.
func (r *record[T]) write(text []byte) error {
	install := func() error { return secretfile.Install(r.path, text) }
	if r.spare == nil {
		return install()
	}
	return r.spare.Use(install)
}

// hold keeps removeIf from deleting the directory until release is called.
func (r *record[T]) hold() (release func()) {
	add := func(n int) {
		r.writing.Lock()
		defer r.writing.Unlock()
		r.holds += n
	}
	add(1)
	return func() { add(-1) }
}

// removeIf is remove for a record that is obsolete and not held.
func (r *record[T]) removeIf(step func() error, obsolete func(T) bool) error {
	r.writing.Lock()
	defer r.writing.Unlock()
	if r.holds > 0 || !obsolete(r.get()) {
		return nil
	}
	return r.removeLocked(step)
}

// remove deletes the record with its whole directory.
func (r *record[T]) remove(step func() error) error {
	r.writing.Lock()
	defer r.writing.Unlock()
	return r.removeLocked(step)
}

func (r *record[T]) removeLocked(step func() error) error {
	if _, err := os.Stat(filepath.Dir(r.path)); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err := step(); err != nil {
		return err
	}
	// The record goes first, so that it never names missing files.
	if err := os.Remove(r.path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	r.value.Store(nil)
	return os.RemoveAll(filepath.Dir(r.path))
}

func (v *vol) load() error {
	if err := v.run.load(); err != nil {
		return err
	}
	if v.run.get().Boot != v.store.boot {
		v.run.value.Store(nil)
	}
	return v.state.load()
}

func (v *vol) updateState(change func(*state)) error {
	return v.state.update(v.store.step, func(s *state) {
		s.Generation = v.generation()
		change(s)
	})
}

func (v *vol) updateRun(change func(*runState)) error {
	return v.run.update(v.store.step, func(r *runState) {
		change(r)
		if r.Boot != "" || !r.empty() {
			r.Boot, r.Generation = v.store.boot, v.generation()
		}
	})
}

func (r runState) empty() bool {
	return !r.inUse() && r.Engine == nil && r.Forwarder == nil && r.Replica == nil && r.Loan == nil &&
		len(r.Opened) == 0
}

// recordGeneration makes the host refuse lower generations also after a restart.
func (v *vol) recordGeneration() error {
	g := v.generation()
	if r := v.run.get(); r.Generation < g && !r.empty() {
		if err := v.updateRun(func(*runState) {}); err != nil {
			return err
		}
	}
	if s := v.state.get(); s.Generation < g && (s.Top != "" || len(s.Frozen) > 0) {
		return v.updateState(func(*state) {})
	}
	return nil
}
