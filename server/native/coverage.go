package native

import (
	"archive/tar"
	"bytes"
	"io"
	"os"
	"runtime/coverage"
	"sync"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
)

// coverageMu keeps two requests from returning the same counts.
var coverageMu sync.Mutex

// takeCoverage answers with a tar archive of this agent's coverage for go tool covdata, and clears the counters.
func takeCoverage(*httpapi.Request) (any, error) {
	coverageMu.Lock()
	defer coverageMu.Unlock()
	if err := coverage.WriteCounters(io.Discard); err != nil {
		return nil, structs.Errorf(structs.KindNotSupported,
			"This program counts no coverage (want one from go build -cover -covermode=atomic): %v", err)
	}
	dir, err := os.MkdirTemp("", "kilonova-coverage-") // covdata needs the names that the runtime gives the files
	if err != nil {
		return nil, err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	if err := coverage.WriteMetaDir(dir); err != nil {
		return nil, err
	}
	if err := coverage.WriteCountersDir(dir); err != nil {
		return nil, err
	}
	var out bytes.Buffer
	archive := tar.NewWriter(&out)
	if err := archive.AddFS(os.DirFS(dir)); err != nil {
		return nil, err
	}
	if err := archive.Close(); err != nil {
		return nil, err
	}
	return httpapi.Document{Type: "application/x-tar", Body: out.Bytes()}, coverage.ClearCounters()
}
