package fsmtest

import (
	"os"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// RecordVariable names the environment variable with the directory for recorded logs.
const RecordVariable = "KILONOVA_RECORD"

// Entry is a recorded log entry.
type Entry struct {
	Index uint64
	Data  []byte
}

// Recorder writes the log of a test to a file if RecordVariable is set. The tests of package all keep
// some of these logs, to show that later versions apply them alike.
type Recorder struct{ file *os.File }

// Add appends an entry, and panics if it cannot.
func (r *Recorder) Add(index uint64, data []byte) {
	dir := os.Getenv(RecordVariable)
	if dir == "" {
		return
	}
	var err error
	if r.file == nil {
		r.file, err = os.CreateTemp(dir, "*.log")
	}
	if err == nil {
		encoded, _ := structs.Encode(Entry{index, data})
		_, err = r.file.Write(encoded)
	}
	if err != nil {
		panic(err)
	}
}
