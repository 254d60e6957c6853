package network

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// journalFile is the name of the journal in Config.Dir.
const journalFile = "journal"

// maxRecords is the number of records after which the journal starts again with a whole view.
const maxRecords = 1000

// journal keeps the last view in a file, as a list of changes. Each record is a length in 4 bytes
// and a networks.HostViewChange.
//
// The file must never be older than the kernel's state: an agent that restored an old view would
// remove the devices of running instances. So a change is written before it is applied, and the file
// is removed if that fails. It needs no sync, because a crash of the machine also ends the devices.
type journal struct {
	path    string // "" keeps nothing
	records int    // in the file; 0 if the next write must replace it
}

// write records a view. change leads to it from the view of the last call.
func (j *journal) write(view *networks.HostView, change *networks.HostViewChange) (err error) {
	switch {
	case j.path == "":
		return nil
	case j.records > 0 && j.records < maxRecords:
		err = writeRecord(j.path, os.O_APPEND, change)
	default:
		j.records = 0
		if err = writeRecord(j.path+".new", os.O_CREATE|os.O_TRUNC, new(networks.HostView).ChangeTo(view)); err == nil {
			// plain rename: the servers send the view again
			err = os.Rename(j.path+".new", j.path)
		}
	}
	if err != nil {
		j.records = 0
		_ = os.Remove(j.path) // also works on a full disk
		return err
	}
	j.records++
	return nil
}

func writeRecord(path string, flags int, change *networks.HostViewChange) error {
	data, err := structs.Encode(change)
	if err != nil {
		return err
	}
	file, err := os.OpenFile(path, os.O_WRONLY|flags, 0o600)
	if err != nil {
		return err
	}
	_, err = file.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(data))), data...))
	return errors.Join(err, file.Close())
}

// read returns the last view, or nil if there is none. It ignores an incomplete record at the end,
// which was never applied.
func (j *journal) read() (*networks.HostView, error) {
	data, err := os.ReadFile(j.path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	var view *networks.HostView
	for len(data) >= 4 && int64(len(data)-4) >= int64(binary.BigEndian.Uint32(data)) {
		end := 4 + int(binary.BigEndian.Uint32(data))
		var change networks.HostViewChange
		if err := structs.Decode(data[4:end], &change); err != nil {
			return nil, fmt.Errorf("read %s: %w", j.path, err)
		}
		view, data = cmp.Or(view, &networks.HostView{}).Apply(&change), data[end:]
	}
	return view, nil
}
