package program

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"sync"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/plugins/diskspace"
)

const (
	keptBytes = 8 << 20
	// A file is not continued beyond segmentSize, or after a gap.
	segmentSize = 1 << 20
	maxSegments = 64
)

// output has the end of what a command has written, in files whose names are their offsets. They need no sync,
// because the runner sends again what a host lacks. That also brings the output to the next host of its guest.
type output struct {
	dir string

	mu      sync.Mutex
	dropped int64 // the end of the last bytes that could not be written
}

type segment struct{ start, end int64 }

func (o *output) path(s segment) string { return filepath.Join(o.dir, fmt.Sprintf("%019d", s.start)) }

// segments returns the files in order, and the end of the output.
func (o *output) segments() (all []segment, end int64, _ error) {
	end = o.dropped
	entries, err := os.ReadDir(o.dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, end, err
	}
	for _, e := range entries {
		info, err := e.Info()
		if err != nil {
			return nil, end, err
		}
		start, err := strconv.ParseInt(e.Name(), 10, 64)
		if err == nil {
			all = append(all, segment{start, start + info.Size()})
			end = max(end, start+info.Size())
		}
	}
	return all, end, nil
}

// write adds what is new of the data at an offset, and returns the end of the output, also after an error. It leaves
// a gap only if the data is the oldest that the runner has.
func (o *output) write(offset int64, data []byte, oldest bool) (int64, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	all, end, err := o.segments()
	fresh := segment{max(offset, end), offset + int64(len(data))}
	if (offset > end && !oldest) || fresh.end <= end {
		return end, nil
	}
	if err == nil {
		err = o.add(all, fresh, data[fresh.start-offset:])
	}
	if err != nil {
		o.dropped = fresh.end
	}
	return fresh.end, err
}

func (o *output) add(all []segment, to segment, data []byte) error {
	if err := os.MkdirAll(o.dir, 0o700); err != nil {
		return err
	}
	for i, s := range all {
		if s.end <= to.end-keptBytes || len(all)-i > maxSegments {
			if err := os.Remove(o.path(s)); err != nil {
				return err
			}
		} else if s.end == to.start && s.end-s.start < segmentSize && i == len(all)-1 {
			to.start = s.start
		}
	}
	if err := diskspace.Check(o.dir, int64(len(data))); err != nil {
		return err
	}
	f, err := os.OpenFile(o.path(to), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(data)
	return errors.Join(err, f.Close())
}

func (o *output) read(offset int64) (*jobs.Output, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	all, end, err := o.segments()
	if err != nil {
		return nil, err
	}
	out := &jobs.Output{End: offset}
	skipTo := func(next int64) {
		if next > out.End {
			out.Data = fmt.Appendf(out.Data, "[kilonova: %d bytes are missing]\n", next-out.End)
			out.End = next
		}
	}
	for _, s := range all {
		from := max(s.start, out.End, end-keptBytes)
		if from >= s.end {
			continue
		}
		data, err := os.ReadFile(o.path(s))
		if err != nil {
			return nil, err
		}
		skipTo(from)
		out.Data = append(out.Data, data[min(from-s.start, int64(len(data))):]...)
		out.End = s.start + int64(len(data))
	}
	skipTo(end)
	return out, nil
}
