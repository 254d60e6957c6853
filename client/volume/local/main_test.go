package local

import (
	"flag"
	"math/rand/v2"
	"net/netip"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/kilonova-cloud/kilonova/client/volume"
	"github.com/kilonova-cloud/kilonova/client/volume/qemuimg"
	"github.com/kilonova-cloud/kilonova/client/volume/qsd"
	"github.com/kilonova-cloud/kilonova/client/volume/storetest"
	"github.com/kilonova-cloud/kilonova/internal/aio"
	"github.com/kilonova-cloud/kilonova/internal/testtool"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

var long = flag.Bool("long", false, "crash at every step of each method, also with an engine that has no copy")

func TestMain(m *testing.M) {
	// The tests mostly wait for daemons, so more of them run at once than there are processors. The
	// command line is parsed later, and can override this.
	_ = flag.Set("test.parallel", "6")
	goleak.VerifyTestMain(m)
}

func needQEMU(t testing.TB) {
	testtool.Slow(t)
	for _, program := range []string{qsd.Program, qemuimg.Program} {
		if _, err := exec.LookPath(program); err != nil {
			testtool.Missing(t, err.Error())
		}
	}
	_ = aio.Raise() // as an agent does; without root the daemons use threads
}

// qemuIO runs a command of qemu-io on a layer, with the backing file that its header names.
func qemuIO(path, command string) error {
	return exec.Command("qemu-io", "-f", filepath.Ext(path)[1:], "-c", command, path).Run()
}

// open returns stores that check often, but wait long for a copy, because the machine may be busy.
func open(t testing.TB, configure func(*Config)) storetest.Open {
	needQEMU(t)
	return func(h storetest.Host) (volume.Store, error) {
		cfg := Config{Dir: h.Dir, RunDir: h.RunDir, HostID: h.ID, Cluster: h.Cluster,
			Address: netip.MustParseAddr("127.0.0.1"), CheckInterval: 200 * time.Millisecond,
			CopyTimeout: 20 * time.Second,
			Logger:      h.Logger(t)}
		if configure != nil {
			configure(&cfg)
		}
		s, err := New(cfg)
		if err != nil {
			return nil, err
		}
		s.step = h.Step
		return s, nil
	}
}

func TestConformance(t *testing.T) {
	t.Parallel()
	places := map[string]storetest.Config{
		"one copy":                {Copies: []structs.HostID{"a"}, Guest: "a"},
		"one remote copy":         {Copies: []structs.HostID{"a"}, Guest: "b"},
		"engine without the copy": {Copies: []structs.HostID{"a"}, Guest: "b", EngineAtGuest: true},
		"two copies":              {Copies: []structs.HostID{"a", "b"}, Guest: "a"},
	}
	if *long {
		places["two remote copies"] = storetest.Config{Copies: []structs.HostID{"a", "b"}, Guest: "c"}
	}
	for name, cfg := range places {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cfg.Open = open(t, nil)
			if !*long {
				cfg.Stride = 10
				cfg.FirstStep = 1 + rand.IntN(cfg.Stride)
			}
			storetest.Run(t, cfg)
		})
	}
}
