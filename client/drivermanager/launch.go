package drivermanager

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/go-plugin"
	"github.com/hashicorp/go-plugin/runner"

	"github.com/kilonova-cloud/kilonova/plugins/driver"
	"github.com/kilonova-cloud/kilonova/plugins/socketdir"
)

// live is a plugin process and this agent's connection to it.
type live struct {
	proc       *process
	client     *plugin.Client
	conn       *driver.Connection
	record     *record
	reattached bool
	since      time.Time
	hung       bool // the process does not answer pings; guarded by Plugin.mu
}

func (l *live) ping(ctx context.Context) error {
	_, err := l.conn.Client("").Describe(ctx)
	return err
}

func (l *live) ended() bool {
	select {
	case <-l.proc.exited:
		return true
	default:
		return false
	}
}

// defaultStartTimeout is how long a program may take until it says where it listens.
const defaultStartTimeout = 30 * time.Second

// describeTimeout limits the first calls after connecting to a plugin, and the wait for the exit of
// a killed process.
const describeTimeout = 10 * time.Second

// attachOrLaunch returns a running plugin. It re-attaches to the process in the record if that is
// still running and suitable, and otherwise starts a new one.
func attachOrLaunch(ctx context.Context, c *Config) (*live, error) {
	r, err := loadRecord(c)
	if err != nil {
		c.Logger.Warn("cannot read the record of the last driver plugin, starting a new one", "error", err)
	}
	if r != nil {
		l, err := attach(ctx, c, r)
		if err == nil {
			return l, nil
		}
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		if !errors.Is(err, errGone) {
			c.Logger.Warn("replacing the driver plugin of an earlier agent", "pid", r.PID, "reason", err)
		}
		r.forget(c)
	}
	return launch(ctx, c)
}

// attach connects to the plugin of an earlier agent. If that fails, the plugin has exited, or
// attach kills it. This cannot kill another process that has the same pid, because adopt has
// verified the process.
func attach(ctx context.Context, c *Config, r *record) (*live, error) {
	proc, err := adopt(r)
	if err != nil {
		return nil, err
	}
	l, err := connectTo(ctx, c, r, proc)
	if err != nil && ctx.Err() == nil {
		err = errors.Join(err, end(proc))
	}
	if err != nil {
		proc.release()
		return nil, err
	}
	c.Logger.Info("re-attached to the driver plugin", "pid", r.PID, "launched", r.LaunchedAt)
	return l, nil
}

// connectTo connects to the running process proc with the data in its record.
func connectTo(ctx context.Context, c *Config, r *record, proc *process) (*live, error) {
	sets := driver.PluginSets()
	versions := make(map[int]bool, len(sets))
	for v := range sets {
		versions[v] = true
	}
	if why := r.outdated(c, versions); why != "" {
		return nil, errors.New(why)
	}
	addr, err := r.addr()
	if err != nil {
		return nil, err
	}
	client := plugin.NewClient(&plugin.ClientConfig{
		HandshakeConfig:  driver.Handshake,
		Plugins:          sets[r.ProtocolVersion],
		AllowedProtocols: []plugin.Protocol{plugin.ProtocolGRPC},
		GRPCDialOptions:  driver.DialOptions(r.Token),
		Logger:           pluginLogger(c),
		Reattach: &plugin.ReattachConfig{
			Protocol: plugin.ProtocolGRPC, ProtocolVersion: r.ProtocolVersion, Addr: addr, Pid: r.PID,
			ReattachFunc: func() (runner.AttachedRunner, error) { return &attached{proc: proc}, nil },
		},
	})
	return connect(ctx, c, &live{client: client, proc: proc, record: r, reattached: true, since: r.LaunchedAt})
}

// connect opens the connection and verifies that the expected plugin process answers.
func connect(ctx context.Context, c *Config, l *live) (*live, error) {
	conn, err := driver.Connect(l.client)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, describeTimeout)
	defer cancel()
	who, err := conn.Client("").Describe(ctx)
	switch {
	case err != nil:
	case who.Name != c.Name:
		err = fmt.Errorf("the program is the driver %q (want %q, as in the agent's configuration)", who.Name, c.Name)
	case who.PID != l.proc.pid:
		err = fmt.Errorf("the process with pid %d answers at the plugin's address (want pid %d)", who.PID, l.proc.pid)
	}
	if err != nil {
		conn.Detach()
		return nil, err
	}
	l.conn = conn
	return l, nil
}

// launch starts a new plugin process and connects to it.
func launch(ctx context.Context, c *Config) (*live, error) {
	r := &record{
		Name: c.Name, BootID: bootID(), Token: newToken(), Command: c.Command, Program: programStamp(c.Command[0]),
		LaunchedAt: time.Now().UTC(),
	}
	// systemd can give each run of the agent a private /tmp, in which a later one would not find the socket.
	sockets, err := socketdir.Link(c.StateDir, socketRoom)
	if err != nil {
		return nil, fmt.Errorf("start driver plugin %s: %w", c.Name, err)
	}
	var s *started
	client := plugin.NewClient(&plugin.ClientConfig{
		HandshakeConfig:  driver.Handshake,
		VersionedPlugins: driver.PluginSets(),
		AllowedProtocols: []plugin.Protocol{plugin.ProtocolGRPC},
		GRPCDialOptions:  driver.DialOptions(r.Token),
		Logger:           pluginLogger(c),
		StartTimeout:     c.StartTimeout,
		UnixSocketConfig: &plugin.UnixSocketConfig{TempDir: sockets},
		RunnerFunc: func(_ hclog.Logger, template *exec.Cmd, dir string) (runner.Runner, error) {
			r.SocketDir = filepath.Join(c.StateDir, filepath.Base(dir)) // a link does not outlast a reboot
			cmd := exec.Command(c.Command[0], c.Command[1:]...)
			cmd.Env = append(append(template.Env, c.Env...), driver.EnvToken+"="+r.Token)
			if c.OrphanTimeout > 0 {
				cmd.Env = append(cmd.Env, driver.EnvOrphanTimeout+"="+c.OrphanTimeout.String())
			}
			s = &started{config: c, cmd: cmd, record: r, ctx: ctx}
			return s, nil
		},
	})
	l, err := dial(ctx, c, client, &s)
	if err != nil {
		if s != nil && s.cmd.Process != nil {
			err = s.abort(err)
		}
		r.forget(c)
		return nil, fmt.Errorf("start driver plugin %s: %w", c.Name, err)
	}
	c.Logger.Info("started the driver plugin", "pid", r.PID, "command", c.Command)
	return l, nil
}

// dial starts the process with go-plugin, stores the record for later agents, and connects.
func dial(ctx context.Context, c *Config, client *plugin.Client, s **started) (*live, error) {
	addr, err := client.Start()
	if err != nil {
		return nil, err
	}
	if !(*s).keepRunning() {
		return nil, ctx.Err()
	}
	r := (*s).record
	r.Network, r.Address, r.ProtocolVersion = addr.Network(), addr.String(), client.NegotiatedVersion()
	if err := r.save(c); err != nil {
		return nil, err
	}
	return connect(ctx, c, &live{client: client, proc: (*s).proc, record: r, since: r.LaunchedAt})
}

// socketRoom is for the names that go-plugin adds, and for systems whose limit is below that of Linux.
const socketRoom = 47

// end kills a process and waits until it has exited.
func end(proc *process) error {
	if err := proc.kill(); err != nil {
		return err
	}
	timer := time.NewTimer(describeTimeout)
	defer timer.Stop()
	select {
	case <-proc.exited:
		return nil
	case <-timer.C:
		return fmt.Errorf("driver plugin with pid %d has not exited %v after it was killed", proc.pid, describeTimeout)
	}
}

// detach closes the connection without stopping the plugin.
func (l *live) detach() {
	l.conn.Detach()
	l.proc.release()
}

// killGrace is the time for a graceful exit before the plugin is killed. go-plugin has no limit for
// its request to exit, so that it would wait forever for a plugin that hangs.
const killGrace = 4 * time.Second

// kill stops the plugin, gracefully if possible, and removes its files in StateDir.
func (l *live) kill(c *Config) error {
	timer := time.AfterFunc(killGrace, func() { _ = l.proc.kill() })
	defer timer.Stop()
	l.client.Kill() // requests the exit, waits for two seconds, then kills
	l.conn.Detach()
	if err := end(l.proc); err != nil {
		return err
	}
	l.record.forget(c)
	return nil
}

// pluginLogger returns the logger for go-plugin.
func pluginLogger(c *Config) hclog.Logger {
	return filtered{c.Logger.Named("go-plugin")}
}

// filtered logs all messages at debug level. go-plugin warns, for example, when a plugin exits,
// which the supervisor already logs.
type filtered struct{ hclog.Logger }

func (f filtered) Info(msg string, args ...any)  { f.Debug(msg, args...) }
func (f filtered) Warn(msg string, args ...any)  { f.Debug(msg, args...) }
func (f filtered) Error(msg string, args ...any) { f.Debug(msg, args...) }

// Named implements hclog.Logger. The returned logger is also filtered.
func (f filtered) Named(name string) hclog.Logger { return filtered{f.Logger.Named(name)} }
