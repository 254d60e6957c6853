//go:build linux

package libvirt

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// guestOutlivesLibvirtd kills libvirtd under the driver: the host says so, the guest ticks on, and
// when libvirtd is back the driver finds everything without being told.
func guestOutlivesLibvirtd(t *testing.T, b *testBed, d *Driver, id string) {
	before := inspect(t, d, id)
	health, err := d.Fingerprint(t.Context())
	must(t, err)
	must(t, b.libvirtd(t).Kill())
	t.Cleanup(func() { // whatever fails here, the other tests want a libvirtd
		_, err := b.startLibvirtd()
		must(t, err)
	})
	down := waitHealth(t, health, false)
	if !strings.Contains(down.HealthDescription, "not reachable") ||
		!strings.Contains(down.Checks[0].Cure, "libvirt") || len(down.Traits) == 0 || down.Inventory.VCPUs == 0 {
		t.Fatalf("%+v", down)
	}
	_, err = d.Inspect(t.Context(), id)
	wantKind(t, err, driver.KindUnavailable)
	if !driver.Retryable(err) {
		t.Fatal("not retryable:", err)
	}
	err = d.Destroy(t.Context(), &driver.DestroyRequest{
		InstanceRef: driver.InstanceRef{InstanceID: id, OperationID: "too early", Generation: 1}, DestroyDisks: true,
	})
	wantKind(t, err, driver.KindUnavailable)
	// The console needs no libvirtd, and the guest goes on talking.
	ticks := strings.Count(console(t, d, id), "tick uptime=")
	waitConsole(t, d, id, "tick uptime=", ticks+1)

	begun := time.Now()
	_, err = b.startLibvirtd()
	must(t, err)
	waitHealth(t, health, true)
	t.Logf("healthy again %s after libvirtd's start", time.Since(begun).Round(time.Millisecond))
	if after := inspect(t, d, id); !reflect.DeepEqual(after, before) {
		t.Fatalf("the guest changed from %+v to %+v", before, after)
	}
	if strings.Count(console(t, d, id), "KILONOVA-GUEST-READY") != 1 {
		t.Fatal("the guest booted again")
	}
}

func waitHealth(t testing.TB, health <-chan *driver.Fingerprint, healthy bool) *driver.Fingerprint {
	t.Helper()
	deadline := time.After(60 * time.Second)
	for {
		select {
		case fingerprint := <-health:
			if fingerprint.Healthy == healthy {
				return fingerprint
			}
		case <-deadline:
			t.Fatalf("the host did not become healthy=%v", healthy)
		}
	}
}

// TestHungLibvirtd stops the daemon's process: calls end by their deadline, the host says so, and
// all is well again when it goes on.
func TestHungLibvirtd(t *testing.T) {
	b := realBed(t)
	d := New(testLogger(t))
	t.Cleanup(func() { must(t, d.Close()) })
	must(t, d.Configure(t.Context(), &driver.Configuration{
		Settings: b.config(t, map[string]any{"call_timeout": "1s"})}))
	health, err := d.Fingerprint(t.Context())
	must(t, err)
	waitHealth(t, health, true)

	process := b.libvirtd(t)
	must(t, process.Signal(syscall.SIGSTOP))
	goOn := func() {
		if err := process.Signal(syscall.SIGCONT); !errors.Is(err, os.ErrProcessDone) {
			must(t, err)
		}
	}
	t.Cleanup(goOn)
	begun := time.Now()
	_, err = d.List(t.Context())
	// the look at the host's health began first, and dropped the connection under this call
	if !errors.Is(err, driver.ErrUnavailable) {
		wantKind(t, err, driver.KindTimeout)
	}
	if took := time.Since(begun); took > 5*time.Second {
		t.Errorf("the call took %s", took)
	}
	t.Log(err)
	// Which call notices first decides the words: that it did not answer, or that the connection
	// was dropped for it.
	if down := waitHealth(t, health, false); !strings.Contains(down.HealthDescription, "answer") &&
		!strings.Contains(down.HealthDescription, "connection") {
		t.Error(down.HealthDescription)
	}
	_, err = d.List(t.Context())
	wantKind(t, err, driver.KindUnavailable)
	t.Log(err)
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	if _, err = d.List(ctx); !errors.Is(err, context.DeadlineExceeded) {
		t.Error("the caller's own deadline:", err)
	}
	goOn()
	b.supervise(t)
	waitHealth(t, health, true)
	_, err = d.List(t.Context())
	must(t, err)
}

// TestEventsAfterAGap: what happened while libvirtd was away is told when it is back.
func TestEventsAfterAGap(t *testing.T) {
	b := realBed(t)
	d := b.driver(t)
	health, err := d.Fingerprint(t.Context())
	must(t, err)
	waitHealth(t, health, true)
	events, err := d.Events(t.Context())
	must(t, err)
	spec := b.blankSpec(t)
	_, err = d.Create(t.Context(), spec)
	must(t, err)
	waitEvent(t, events, spec.InstanceID, driver.EventStarted)

	must(t, b.libvirtd(t).Kill())
	t.Cleanup(func() {
		_, err := b.startLibvirtd()
		must(t, err)
	})
	waitHealth(t, health, false)
	raw, err := os.ReadFile(filepath.Join(b.dir, "v", "run", "qemu", domainName(spec.InstanceID)+".pid"))
	must(t, err)
	pid, err := strconv.Atoi(strings.TrimSpace(string(raw)))
	must(t, err)
	must(t, syscall.Kill(pid, syscall.SIGKILL))
	_, err = b.startLibvirtd()
	must(t, err)
	t.Logf("%+v", waitEvent(t, events, spec.InstanceID, driver.EventCrashed))
	if status := inspect(t, d, spec.InstanceID); status.Power != driver.PowerCrashed {
		t.Errorf("%+v", status)
	}
	must(t, d.Start(t.Context(), new(operation(spec, "start"))))
	waitEvent(t, events, spec.InstanceID, driver.EventStarted)
	must(t, d.Destroy(t.Context(), &driver.DestroyRequest{InstanceRef: operation(spec, "destroy"), DestroyDisks: true}))
}
