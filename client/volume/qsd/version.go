package qsd

import (
	"fmt"
	"os"
	"os/exec"
	"sync"

	"github.com/kilonova-cloud/kilonova/client/volume/program"
)

// installed is what the last call of Major has found.
var installed struct {
	sync.Mutex
	file  os.FileInfo
	major int
}

// Major returns the major version of the program that Start would run, or 0 if that is not known.
func Major() int {
	path, err := exec.LookPath(Program)
	if err != nil {
		return 0
	}
	file, err := os.Stat(path)
	if err != nil {
		return 0
	}
	installed.Lock()
	defer installed.Unlock()
	if old := installed.file; old != nil && os.SameFile(old, file) && old.ModTime().Equal(file.ModTime()) {
		return installed.major
	}
	text, _ := program.Output(exec.Command(path, "--version")) // a failure leaves nothing to scan
	var major int
	if _, err := fmt.Sscanf(string(text), Program+" version %d.", &major); err != nil {
		return 0
	}
	installed.file, installed.major = file, major
	return major
}
