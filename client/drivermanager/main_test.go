//go:build unix

package drivermanager

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/kilonova-cloud/kilonova/drivers/fake"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// The tests run their own binary as plugin and as agent. Its first argument selects the role.
const (
	rolePlugin = "test-role-plugin"
	roleAgent  = "test-role-agent"
	roleBroken = "test-role-broken"
	roleHang   = "test-role-hang"
	roleOdd    = "test-role-odd"
)

func TestMain(m *testing.M) {
	role := ""
	if len(os.Args) > 1 {
		role = os.Args[1]
	}
	switch role {
	case rolePlugin:
		servePlugin()
	case roleAgent:
		runAgent()
	case roleBroken:
		fmt.Println("no handshake, this")
		os.Exit(3)
	case roleHang:
		time.Sleep(time.Hour) // without cgo, an empty select ends the process as a deadlock
	case roleOdd:
		serveOdd(os.Args[2])
	default:
		goleak.VerifyTestMain(m)
	}
}

func servePlugin() {
	err := driver.Serve(driver.ServeConfig{
		Name: "fake",
		New:  func(l hclog.Logger) driver.Driver { return &chatty{Driver: fake.New(l), logger: l} },
	})
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// chatty is the fake driver with two changed methods: HostStats writes much output to stdout,
// stderr and the log, and HostPower stops its own process with SIGSTOP.
type chatty struct {
	*fake.Driver
	logger hclog.Logger
}

const chatLines = 4000 // more than fits into the buffer of a pipe

func (c *chatty) HostStats(context.Context) (*driver.HostStats, error) {
	for i := range chatLines {
		c.logger.Info("by logger", "line", i)
		fmt.Println("by stdout", i)
		fmt.Fprintln(os.Stderr, "by stderr", i)
		for fd := 1; fd <= 2; fd++ { // as a C library would
			if _, err := syscall.Write(fd, []byte("by descriptor\n")); err != nil {
				return nil, fmt.Errorf("descriptor %d: %w", fd, err)
			}
		}
	}
	return &driver.HostStats{}, nil
}

func (c *chatty) HostPower(ctx context.Context, _ driver.HostPowerAction) error {
	if err := syscall.Kill(os.Getpid(), syscall.SIGSTOP); err != nil {
		return err
	}
	<-ctx.Done() // the signal may take a moment to reach this thread
	return ctx.Err()
}

// serveOdd serves a driver with a defect.
func serveOdd(defect string) {
	name := "fake"
	if defect == "another name" {
		name = "good"
	}
	err := driver.Serve(driver.ServeConfig{Name: name, New: func(l hclog.Logger) driver.Driver {
		return &odd{Driver: fake.New(l), defect: defect}
	}})
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

type odd struct {
	*fake.Driver
	defect string
}

func (o *odd) Capabilities(ctx context.Context) (*driver.Capabilities, error) {
	caps, err := o.Driver.Capabilities(ctx)
	switch o.defect {
	case "no capabilities":
		return nil, nil
	case "other capabilities":
		caps.Name = "good"
	}
	return caps, err
}

func (o *odd) Fingerprint(ctx context.Context) (<-chan *driver.Fingerprint, error) {
	ch := make(chan *driver.Fingerprint, 1)
	switch o.defect {
	case "silent":
	case "closes":
		close(ch)
	case "refuses":
		return nil, errors.New("no hypervisor here")
	case "negative":
		ch <- &driver.Fingerprint{Healthy: true, Inventory: driver.Inventory{VCPUs: -8}}
	default:
		return o.Driver.Fingerprint(ctx)
	}
	return ch, nil
}

const leaseOfRunAgent = 500 * time.Millisecond

// runAgent is an agent that starts a plugin with the StateDir in its argument, creates a guest,
// reports that and waits to be killed.
func runAgent() {
	p, err := New(Config{Name: "fake", Command: pluginCommand(), StateDir: os.Args[2],
		OrphanTimeout: leaseOfRunAgent / 10})
	if err != nil {
		panic(err)
	}
	d := p.Driver(DriverConfig{DriverConfig: json.RawMessage(os.Args[3])})
	if _, err := d.Create(context.Background(), guestSpec("from-the-first-agent")); err != nil {
		panic(err)
	}
	if _, err := d.Create(context.Background(), guestSpec("to-be-stopped")); err != nil {
		panic(err)
	}
	lease := &driver.LeaseRequest{Remaining: leaseOfRunAgent, StopInstances: []string{"to-be-stopped"}}
	if err := d.SetLease(context.Background(), lease); err != nil {
		panic(err)
	}
	fmt.Println("ready", p.Status().PID)
	select {}
}

func pluginCommand() []string { return []string{os.Args[0], rolePlugin} }

func guestSpec(id string) *driver.InstanceSpec {
	return &driver.InstanceSpec{
		InstanceRef: driver.InstanceRef{InstanceID: id, OperationID: "op-" + id, Generation: 1},
		Hostname:    id, VCPUs: 1, MemoryMiB: 64, PowerOn: true,
	}
}

// env has the directories and the configuration of a test's plugin.
type env struct {
	*testing.T
	config Config
	fake   map[string]any // the driver's configuration
}

func newEnv(t *testing.T) *env {
	t.Parallel()
	dir, err := os.MkdirTemp("", "knm")
	require.NoError(t, err)
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	return &env{
		T: t,
		config: Config{
			Name: "fake", Command: pluginCommand(), StateDir: dir, MinBackoff: 5 * time.Millisecond,
			MaxBackoff: 50 * time.Millisecond,
		},
		fake: map[string]any{"state_dir": filepath.Join(dir, "guests")},
	}
}

func (e *env) json() json.RawMessage {
	raw, err := json.Marshal(e.fake)
	require.NoError(e, err)
	return raw
}

// plugin starts a plugin, which is killed at the end of the test.
func (e *env) plugin() *Plugin {
	p, err := New(e.config)
	require.NoError(e, err)
	e.Cleanup(func() {
		if err := p.Shutdown(true); err != nil {
			e.Errorf("shutdown: %v", err)
		}
	})
	return p
}

const long = 30 * time.Second

func (e *env) ctx() context.Context {
	ctx, cancel := context.WithTimeout(e.Context(), long)
	e.Cleanup(cancel)
	return ctx
}

func (e *env) eventually(what string, ok func() bool) {
	e.Helper()
	deadline := time.Now().Add(long)
	for !ok() {
		if time.Now().After(deadline) {
			e.Fatalf("after %v: %s", long, what)
		}
		time.Sleep(2 * time.Millisecond)
	}
}

func alive(pid int) bool {
	_, err := startTime(pid)
	return err == nil
}

func (e *env) gone(pid int) {
	e.Helper()
	e.eventually(fmt.Sprintf("process %d should be gone", pid), func() bool { return !alive(pid) })
}

func (e *env) log() string {
	raw, err := os.ReadFile(filepath.Join(e.config.StateDir, "fake.log"))
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		e.Fatal(err)
	}
	return string(raw)
}

// left returns the files in StateDir, except the plugin's log and guests.
func (e *env) left() []string {
	entries, err := os.ReadDir(e.config.StateDir)
	require.NoError(e, err)
	var names []string
	for _, f := range entries {
		if n := f.Name(); n != "guests" && !strings.HasSuffix(n, ".log") && !strings.HasSuffix(n, ".handshake") {
			names = append(names, n)
		}
	}
	return names
}

// collected has the values that callbacks received.
type collected[T any] struct {
	mu     sync.Mutex
	values []T
}

func (c *collected[T]) add(v T) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.values = append(c.values, v)
}

func (c *collected[T]) any(ok func(T) bool) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, v := range c.values {
		if ok(v) {
			return true
		}
	}
	return false
}
