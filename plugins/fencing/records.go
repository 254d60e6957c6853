// Package fencing remembers what a driver has to know of instances after their guests have gone and
// after its own restart: the highest generation seen, and the last call that was completed.
package fencing

import (
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/kilonova-cloud/kilonova/plugins/atomicfile"
	"github.com/kilonova-cloud/kilonova/plugins/diskspace"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// memory is the least time between two sweeps, and so the least time by which a record outlives its last
// use. The contract asks for a day.
const memory = 7 * 24 * time.Hour

// Records are safe for concurrent use. They are no inventory: losing them loses no guest.
type Records struct {
	dir string // "": in memory only

	mu      sync.Mutex
	records map[string]record // what is on disk, as far as it was read since swept
	swept   time.Time         // or opened; only its monotonic reading counts
}

type record struct {
	Generation uint64 `json:"generation"`
	// Done is the last call that was completed, as method/operation.
	Done string `json:"done,omitempty"`
}

// Open keeps the records in dir, one small file for each instance, which later writes remove when no
// call can need it any more. dir is made. "" keeps the records in memory, for tests.
func Open(dir string) (*Records, error) {
	r := &Records{dir: dir, records: map[string]record{}, swept: time.Now()}
	if dir == "" {
		return r, nil
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	return r, nil
}

// sweep removes the records that were not used since the last sweep. Each report of a guest uses its
// record. The dates of the files do not count, because the wall clock may be wrong. The caller holds mu.
func (r *Records) sweep() error {
	r.swept = time.Now()
	defer clear(r.records)
	entries, err := os.ReadDir(r.dir)
	if err != nil {
		return err
	}
	for _, entry := range entries {
		if _, used := r.records[entry.Name()]; used {
			continue
		}
		err := os.Remove(r.path(entry.Name()))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

func (r *Records) path(instanceID string) string { return filepath.Join(r.dir, instanceID) }

// names says whether an id can name a file. The SDK lets no other one through to a driver.
func names(id string) bool {
	return id != "" && !strings.ContainsFunc(id, func(c rune) bool {
		return c != '-' && c != '_' && (c < '0' || c > '9') && (c < 'a' || c > 'z') && (c < 'A' || c > 'Z')
	})
}

// read returns the record, or a zero one. The caller holds mu.
func (r *Records) read(instanceID string) (record, error) {
	known, found := r.records[instanceID]
	if found || r.dir == "" || !names(instanceID) {
		return known, nil
	}
	raw, err := os.ReadFile(r.path(instanceID))
	if errors.Is(err, fs.ErrNotExist) {
		return record{}, nil
	}
	if err == nil {
		err = json.Unmarshal(raw, &known)
	}
	if err != nil {
		return record{}, driver.Errorf(driver.KindInternal,
			"fencing record of instance %s: %v; the file %s may be removed when "+
				"no call of an older generation can be under way", instanceID, err, r.path(instanceID))
	}
	r.records[instanceID] = known
	return known, nil
}

// write makes the record durable before it is believed. The caller holds mu.
func (r *Records) write(instanceID string, now record) error {
	if r.dir != "" {
		if err := r.replace(instanceID, now); err != nil {
			kind := driver.KindInternal
			if diskspace.IsFull(err) {
				kind = driver.KindExhausted
			}
			return driver.Errorf(kind, "write the fencing record of instance %s: %v", instanceID, err)
		}
	}
	r.records[instanceID] = now
	if r.dir != "" && time.Since(r.swept) > memory {
		_ = r.sweep() // an old record does no harm, so it must not fail a call
	}
	return nil
}

// replace writes a record durably: an older one would accept a generation that was refused.
func (r *Records) replace(instanceID string, now record) error {
	raw, err := json.Marshal(now)
	if err != nil {
		return err
	}
	err = atomicfile.Write(r.path(instanceID), raw, 0o600)
	if diskspace.IsFull(err) && overwrite(r.path(instanceID), raw) == nil { // a guest must remain deletable
		return nil
	}
	return err
}

// Check refuses, with ErrConflict, a generation lower than the highest seen.
func (r *Records) Check(ref driver.InstanceRef) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	known, err := r.read(ref.InstanceID)
	if err == nil && ref.Generation < known.Generation {
		err = stale(ref, known.Generation)
	}
	return err
}

// Admit is Check that remembers a higher generation. made is the generation that the hypervisor
// keeps with the guest, which counts as seen also when the records were lost; 0 for none.
func (r *Records) Admit(ref driver.InstanceRef, made uint64) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	known, err := r.read(ref.InstanceID)
	if err != nil {
		return err
	}
	if seen := max(known.Generation, made); ref.Generation < seen {
		return stale(ref, seen)
	}
	if ref.Generation == known.Generation {
		return nil
	}
	known.Generation = ref.Generation
	return r.write(ref.InstanceID, known)
}

func stale(ref driver.InstanceRef, seen uint64) error {
	return driver.Errorf(driver.KindConflict, "instance %s: generation %d is stale, this host has seen %d; the "+
		"instance was placed anew since",
		ref.InstanceID, ref.Generation, seen)
}

// Generation returns the highest generation seen, 0 when none was.
func (r *Records) Generation(instanceID string) (uint64, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	known, err := r.read(instanceID)
	return known.Generation, err
}

// Done says whether this call is a repetition of the last one that was completed.
func (r *Records) Done(ref driver.InstanceRef, method string) (bool, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	known, err := r.read(ref.InstanceID)
	return ref.OperationID != "" && known.Done == method+"/"+ref.OperationID, err
}

// Note remembers that the call is completed.
func (r *Records) Note(ref driver.InstanceRef, method string) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	known, err := r.read(ref.InstanceID)
	if err != nil {
		return err
	}
	known.Done = method + "/" + ref.OperationID
	return r.write(ref.InstanceID, known)
}
