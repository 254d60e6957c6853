//go:build unix

package drivermanager

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testtool"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// awaitHealth waits until the newest fingerprint has the given health and a description that
// contains text. An empty text stands for an empty description.
func (e *env) awaitHealth(prints *collected[*driver.Fingerprint], healthy bool, text string) {
	e.Helper()
	e.eventually("a fingerprint with the description: "+text, func() bool {
		prints.mu.Lock()
		defer prints.mu.Unlock()
		if len(prints.values) == 0 {
			return false
		}
		f := prints.values[len(prints.values)-1]
		return f.Healthy == healthy && strings.Contains(f.HealthDescription, text) &&
			(text != "" || f.HealthDescription == "")
	})
}

func TestHungPluginIsUnhealthyUntilItAnswers(t *testing.T) {
	testtool.Slow(t)
	e := newEnv(t)
	e.config.PingInterval = 500 * time.Millisecond // the kill is then beyond the deadline of a wait
	var prints collected[*driver.Fingerprint]
	p := e.plugin()
	p.Driver(DriverConfig{DriverConfig: e.json(), OnFingerprint: prints.add})
	e.awaitHealth(&prints, true, "")
	pid := p.Status().PID

	require.NoError(t, syscall.Kill(pid, syscall.SIGSTOP))
	e.awaitHealth(&prints, false, "driver fake does not answer")
	require.NoError(t, syscall.Kill(pid, syscall.SIGCONT))
	e.awaitHealth(&prints, true, "")
	require.Equal(t, pid, p.Status().PID)
}

// Events fails until the file in the defect exists.
func (o *odd) Events(ctx context.Context) (<-chan *driver.Event, error) {
	if file, ok := strings.CutPrefix(o.defect, "no events until "); ok {
		if _, err := os.Stat(file); err != nil {
			return nil, errors.New("no event loop")
		}
	}
	return o.Driver.Events(ctx)
}

func TestBrokenEventStreamIsShownUntilItWorks(t *testing.T) {
	e := newEnv(t)
	repaired := filepath.Join(t.TempDir(), "repaired")
	e.config.Command = []string{os.Args[0], roleOdd, "no events until " + repaired}
	var prints collected[*driver.Fingerprint]
	e.plugin().Driver(DriverConfig{DriverConfig: e.json(), OnFingerprint: prints.add})
	e.awaitHealth(&prints, true, "the stream of events fails: no event loop")
	require.NoError(t, os.WriteFile(repaired, nil, 0o600))
	e.awaitHealth(&prints, true, "")
}
