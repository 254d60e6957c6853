package drivermanager

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/go-plugin"

	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// Report is the result of Check.
type Report struct {
	Name            string               `json:"name"` // reported by the driver; "" if it did not start
	ProtocolVersion int                  `json:"protocol_version"`
	Capabilities    *driver.Capabilities `json:"capabilities"` // nil if missing or invalid
	Fingerprint     *driver.Fingerprint  `json:"fingerprint"`  // nil if the driver sent none
	Guests          int                  `json:"guests"`       // number of guests on this host
	// Problems has the errors that would prevent a host from running instances with the driver.
	Problems []string `json:"problems"`
}

// CheckConfig configures Check.
type CheckConfig struct {
	Command []string
	// Settings returns the settings for the driver with the name that the program reports.
	Settings func(name string) (json.RawMessage, error)
	// Timeout limits the wait for the first fingerprint. 0 is 30 s.
	Timeout time.Duration
	Stderr  io.Writer // receives the driver's log
}

// Check starts a driver without an agent, makes the calls that an agent makes before it uses a
// driver, and stops it. The driver gets a temporary data directory. Check does not change any
// guest.
func Check(ctx context.Context, config CheckConfig) *Report {
	r := &Report{Problems: []string{}}
	r.problem(r.check(ctx, &config))
	return r
}

func (r *Report) problem(err error) {
	if err != nil {
		r.Problems = append(r.Problems, err.Error())
	}
}

func (r *Report) check(ctx context.Context, config *CheckConfig) error {
	program, err := exec.LookPath(config.Command[0])
	if err != nil {
		return err
	}
	cmd := exec.CommandContext(ctx, program, config.Command[1:]...)
	detached(cmd)
	cmd.Cancel = func() error { return killGroup(cmd.Process) }
	client := plugin.NewClient(&plugin.ClientConfig{
		HandshakeConfig: driver.Handshake, VersionedPlugins: driver.PluginSets(),
		AllowedProtocols: []plugin.Protocol{plugin.ProtocolGRPC}, GRPCDialOptions: driver.DialOptions(""),
		Cmd: cmd, Stderr: config.Stderr, Logger: hclog.NewNullLogger(), StartTimeout: defaultStartTimeout,
	})
	defer endProgram(client, cmd)
	conn, err := driver.Connect(client)
	if err != nil && ctx.Err() != nil {
		return ctx.Err()
	}
	if err != nil {
		return fmt.Errorf("the program does not start as a driver: %w", startError(err))
	}
	defer conn.Detach()
	d := conn.Client("")
	who, err := d.Describe(ctx)
	if err != nil {
		return err
	}
	r.Name, r.ProtocolVersion = who.Name, client.NegotiatedVersion()
	settings, err := config.Settings(r.Name)
	if err != nil {
		return err
	}
	dataDir, err := os.MkdirTemp("", "kilonova-driver-")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(dataDir) }()
	if err := d.Configure(ctx, &driver.Configuration{Settings: settings, DataDir: dataDir}); err != nil {
		return fmt.Errorf("the driver refuses its settings: %w", err)
	}
	r.problem(r.capabilities(ctx, d))
	if err := r.fingerprint(ctx, d, config.Timeout); err != nil {
		return err // listing the guests would fail for the same reason
	}
	return r.list(ctx, d)
}

// endProgram ends a program and what it started. go-plugin waits until all of them have closed
// their output, which a process that left the group may never do.
func endProgram(client *plugin.Client, cmd *exec.Cmd) {
	ended := make(chan struct{})
	go func() { defer close(ended); client.Kill() }()
	select {
	case <-ended:
	case <-time.After(killGrace):
	}
	if cmd.Process != nil {
		_ = killGroup(cmd.Process)
	}
	select {
	case <-ended:
	case <-time.After(time.Second):
	}
}

// startError replaces the ten lines of possible causes that go-plugin returns for a program that is
// no driver.
func startError(err error) error {
	_, line, found := strings.Cut(err.Error(), "Unrecognized remote plugin message:")
	if !found {
		return err
	}
	line, _, _ = strings.Cut(line, "\n")
	if line = strings.TrimSpace(line); line == "" {
		return errors.New("it wrote nothing to stdout (want the line that driver.Serve writes)")
	}
	return wrongFirstLine(line)
}

func (r *Report) capabilities(ctx context.Context, d *driver.Client) error {
	caps, err := d.Capabilities(ctx)
	if err == nil {
		err = caps.Validate()
	}
	if err != nil {
		return err
	}
	if caps.Name != r.Name {
		return fmt.Errorf("capabilities: invalid name %q (want %q, as in ServeConfig)", caps.Name, r.Name)
	}
	caps.Traits = caps.AllTraits()
	slices.Sort(caps.Methods)
	r.Capabilities = caps
	return nil
}

func (r *Report) fingerprint(ctx context.Context, d *driver.Client, timeout time.Duration) error {
	if timeout <= 0 {
		timeout = defaultFingerprintTimeout
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	err := d.WatchFingerprint(ctx, func(f *driver.Fingerprint) {
		if r.Fingerprint == nil {
			r.Fingerprint = f
		}
		cancel()
	})
	switch {
	case r.Fingerprint == nil && errors.Is(err, context.DeadlineExceeded):
		return fmt.Errorf("the driver sent no fingerprint within %v", timeout)
	case r.Fingerprint == nil && err == nil:
		return errors.New("the driver closed its stream of fingerprints without a value")
	case r.Fingerprint == nil:
		return err
	case !r.Fingerprint.Healthy:
		return fmt.Errorf("the host is not healthy: %s", strings.TrimSpace(r.Fingerprint.HealthDescription))
	}
	return nil
}

func (r *Report) list(ctx context.Context, d *driver.Client) error {
	guests, err := d.List(ctx)
	if err != nil {
		return fmt.Errorf("list the guests: %w", err)
	}
	r.Guests = len(guests)
	return nil
}
