package hyperv

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/grpc"

	"github.com/kilonova-cloud/kilonova/drivers/hyperv/simulator"
	"github.com/kilonova-cloud/kilonova/drivers/hyperv/wmi"
	"github.com/kilonova-cloud/kilonova/internal/testtool"
	"github.com/kilonova-cloud/kilonova/internal/testwait"
	"github.com/kilonova-cloud/kilonova/plugins/conformance"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// harness returns the lab as the conformance suite needs it. Nothing may be left when the test ends.
func (l *lab) harness(generation int, f *faults) *conformance.Harness {
	l.config["default_generation"] = generation
	l.t.Cleanup(l.requireEmpty)
	h := &conformance.Harness{
		New: func(log hclog.Logger) driver.Driver {
			return stubborn{NewWith(log, faultyWMI{l.sim, f}, l.sim), l.sim, f}
		},
		Config: l.settings(), DataDir: l.dataDir, Timeout: testwait.Timeout, ConsoleContains: "login:", Parallel: 4,
		Spec:           func(testing.TB) *driver.InstanceSpec { return l.spec() },
		PowerOffInside: func(_ testing.TB, id string) { l.sim.PowerOffInside(namePrefix + id) },
		Volume:         l.storage.volume,
		StubbornSpec: func(testing.TB) *driver.InstanceSpec {
			spec := l.spec()
			spec.Name = string(simulator.Deaf)
			return spec
		},
	}
	if generation == 2 { // the other cannot attach one while it runs
		h.Interface = newInterface
	}
	h.Peer = func(t testing.TB) *conformance.Harness {
		return l.storage.newHost(t, simulator.Config{Seed: 1}).harness(generation, f)
	}
	if f != nil {
		h.Repeat = 20
	}
	return h
}

// stubborn makes the guests of StubbornSpec deaf, whose ids only the suite knows.
type stubborn struct {
	*Driver
	sim    *simulator.Host
	faults *faults
}

func (s stubborn) Create(ctx context.Context, spec *driver.InstanceSpec) (*driver.InstanceStatus, error) {
	if spec.Name == string(simulator.Deaf) {
		s.sim.SetGuest(namePrefix+spec.InstanceID, simulator.Deaf)
	}
	return s.Driver.Create(ctx, spec)
}

// Snapshot adds the operator who deletes a checkpoint whose answer was lost, which the driver must not do.
func (s stubborn) Snapshot(ctx context.Context, req *driver.SnapshotRequest) error {
	err := s.Driver.Snapshot(ctx, req)
	if s.faults == nil || !s.faults.lostCheckpoint.Swap(false) {
		return err
	}
	ctx = context.Background() // without faults
	return cmp.Or(s.with(ctx, req.InstanceRef, method{name: "operator"}, func(g *guest) error {
		return cmp.Or(g.claimCheckpoint(ctx), g.withoutCheckpoints(ctx))
	}), err)
}

func TestConformance(t *testing.T) {
	t.Parallel()
	for generation := 1; generation <= 2; generation++ {
		t.Run(fmt.Sprint("generation ", generation), func(t *testing.T) {
			t.Parallel()
			conformance.Run(t, func(t testing.TB) *conformance.Harness {
				return newLab(t, simulator.Config{Seed: uint64(generation)}).harness(generation, nil)
			})
		})
	}
}

// TestConformanceWithFaults runs each part again and again. In run n, every call of the driver meets a fault
// at its n-th call of WMI, and its repetition does not. Without -long, the parts take turns.
func TestConformanceWithFaults(t *testing.T) {
	t.Parallel()
	testtool.Slow(t)
	parts := conformance.Parts()
	for i, part := range parts {
		for _, kind := range []simulator.FaultKind{simulator.COMError, simulator.AnswerLost, simulator.JobFails} {
			t.Run(fmt.Sprintf("%s/%s", part, kind), func(t *testing.T) {
				t.Parallel()
				n, step := 1+i, len(parts)
				if *long {
					n, step = 1, 1
				}
				for reached := true; reached && !t.Failed(); n += step {
					f := &faults{kind: kind, at: n, calls: map[any]int{}, spared: map[string]int{}}
					t.Run(fmt.Sprint(n), func(t *testing.T) {
						l := newLab(t, simulator.Config{Seed: uint64(n)})
						conformance.RunPart(t, part, l.harness(2-n%2*(i%2), f))
					})
					reached = f.reached
				}
			})
		}
	}
}

// faults decides which calls of WMI fail. A nil one lets all pass.
type faults struct {
	kind simulator.FaultKind
	at   int

	lostCheckpoint atomic.Bool

	mu      sync.Mutex
	calls   map[any]int    // by call of the driver; negative for a repetition
	spared  map[string]int // repetitions to come, by method of the driver
	reached bool           // by any call of the driver
}

func (f *faults) due(ctx context.Context) simulator.FaultKind {
	call := grpc.ServerTransportStreamFromContext(ctx)
	if f == nil || call == nil {
		return ""
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.calls[call] == 0 && f.spared[call.Method()] > 0 {
		f.spared[call.Method()]--
		f.calls[call] = -1
	}
	if f.calls[call] < 0 {
		return ""
	}
	if f.calls[call]++; f.calls[call] != f.at {
		return ""
	}
	f.spared[call.Method()]++
	f.reached = true
	return f.kind
}

type faultyWMI struct {
	*simulator.Host
	faults *faults
}

// with makes a call of WMI with the fault that is due.
func with[T any](ctx context.Context, w faultyWMI, method string, call func() (T, error)) (none T, _ error) {
	switch w.faults.due(ctx) {
	case simulator.COMError:
		return none, &wmi.Error{Code: wmi.Unreachable, Text: "injected failure"}
	case simulator.AnswerLost:
		_, _ = call()
		if method == "CreateSnapshot" {
			w.faults.lostCheckpoint.Store(true)
		}
		return none, &wmi.Error{Code: wmi.CallFailed, Text: "injected loss"}
	case simulator.JobFails:
		if method != "" {
			w.Inject(simulator.Fault{Kind: simulator.JobFails, Method: method})
			defer w.ClearFaults()
		}
	}
	return call()
}

func (w faultyWMI) Query(ctx context.Context, namespace wmi.Namespace, wql string) ([]wmi.Object, error) {
	return with(ctx, w, "", func() ([]wmi.Object, error) { return w.Host.Query(ctx, namespace, wql) })
}

func (w faultyWMI) Get(ctx context.Context, path wmi.Path) (wmi.Object, error) {
	return with(ctx, w, "", func() (wmi.Object, error) { return w.Host.Get(ctx, path) })
}

func (w faultyWMI) Associated(ctx context.Context, path wmi.Path, association, class string) ([]wmi.Object, error) {
	return with(ctx, w, "", func() ([]wmi.Object, error) { return w.Host.Associated(ctx, path, association, class) })
}

func (w faultyWMI) Invoke(ctx context.Context, path wmi.Path, method string,
	args wmi.Values) (out wmi.Values, code uint32, err error) {
	out, err = with(ctx, w, method, func() (out wmi.Values, err error) {
		out, code, err = w.Host.Invoke(ctx, path, method, args)
		return out, err
	})
	return out, code, err
}
