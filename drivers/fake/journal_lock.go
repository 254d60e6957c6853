package fake

import (
	"errors"
	"path/filepath"
	"sync"

	"github.com/kilonova-cloud/kilonova/internal/filelock"
)

// maxOpenJournals is the number of journals in a directory that stay open. The others are opened for each
// write, so that thousands of simulated hosts do not use up the files of the process.
const maxOpenJournals = 256

// heldLocks has the lock files of this process, by path.
var heldLocks = struct {
	sync.Mutex
	files map[string]*heldLock
}{files: map[string]*heldLock{}}

type heldLock struct {
	file     *filelock.Lock
	journals map[string]bool // by path
}

// lockJournal keeps other drivers from using a host's journal, because they would undo each other's
// changes. The named hosts of a directory share one lock file, so they must run in one process.
func lockJournal(dir, host string) (*journal, error) {
	j := &journal{path: journalPath(dir, host), lock: filepath.Join(dir, "hosts.lock")}
	if host == "" {
		j.lock = j.path + ".lock"
	}
	heldLocks.Lock()
	defer heldLocks.Unlock()
	l := heldLocks.files[j.lock]
	if l == nil {
		file, err := filelock.Take(j.lock)
		if err != nil {
			return nil, err
		}
		l = &heldLock{file, map[string]bool{}}
		heldLocks.files[j.lock] = l
	}
	if l.journals[j.path] {
		return nil, errors.New("this process uses it already")
	}
	j.staysOpen, l.journals[j.path] = len(l.journals) < maxOpenJournals, true
	return j, nil
}

func (j *journal) unlock() error {
	heldLocks.Lock()
	defer heldLocks.Unlock()
	l := heldLocks.files[j.lock]
	if delete(l.journals, j.path); len(l.journals) > 0 {
		return nil
	}
	delete(heldLocks.files, j.lock)
	return l.file.Close()
}
