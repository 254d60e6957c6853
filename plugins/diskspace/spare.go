package diskspace

import (
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"syscall"
)

// Spare is room for writes that must work on a full disk: a file that occupies space until a write needs it. The
// reserve alone does not protect such writes, because guests and other programs can use it up. The zero Spare has
// no room. Its methods may be called concurrently.
type Spare struct {
	Path string
	Max  int64 // bytes of the file, unless half of the reserve is less
	Step int64 // bytes that Use releases first

	mu sync.Mutex // held while the size changes
}

// Size returns the bytes that are left.
func (s *Spare) Size() int64 {
	info, err := os.Stat(s.Path)
	if err != nil {
		return 0
	}
	return info.Size()
}

// Refill gives the file its whole size, unless the disk would then have too little left.
func (s *Spare) Refill() {
	s.mu.Lock()
	defer s.mu.Unlock()
	space, err := Measure(filepath.Dir(s.Path))
	has, want := s.Size(), min(space.Reserve()/2, s.Max)
	if err != nil || has >= want || space.Free-(want-has) < space.Reserve()/2 {
		return
	}
	f, err := os.OpenFile(s.Path, os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return // the next call tries again
	}
	_ = Allocate(f, want) // not every file system can
	_ = f.Close()
}

// release gives up to bytes back to the file system, and reports whether there were any.
func (s *Spare) release(bytes int64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	has := s.Size()
	return has > 0 && os.Truncate(s.Path, max(has-bytes, 0)) == nil
}

// Use repeats a write that finds the disk full. It releases little at a time, because whatever has filled the
// disk may take what the write leaves.
func (s *Spare) Use(write func() error) error {
	err := write()
	for bytes := s.Step; IsFull(err) && s.release(bytes); bytes *= 2 {
		err = write()
	}
	return err
}

// IsFull reports whether a write has failed for lack of space. It also reads the text of the error, because
// Raft's cache of the log keeps nothing else of it.
func IsFull(err error) bool {
	const windowsDiskFull = syscall.Errno(112)
	if runtime.GOOS == "windows" && errors.Is(err, windowsDiskFull) {
		return true
	}
	has := func(code syscall.Errno) bool {
		return errors.Is(err, code) || strings.Contains(err.Error(), code.Error())
	}
	return err != nil && (has(syscall.ENOSPC) || has(syscall.EDQUOT))
}
