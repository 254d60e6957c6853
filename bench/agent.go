package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// setup is a program with its hosts.
type setup struct {
	bin    string
	hosts  int
	remote bool
	peers  bool // remote hosts also receive the ports of other hosts
	wal    bool // the Raft log is in raft-wal
}

func (s setup) String() string {
	if s.wal {
		s.bin += " on raft-wal"
	}
	if s.peers {
		return fmt.Sprintf("%s with %d hosts that get their peers, in another process", s.bin, s.hosts)
	}
	if s.remote {
		return fmt.Sprintf("%s with %d hosts in another process", s.bin, s.hosts)
	}
	return fmt.Sprintf("%s with %d hosts", s.bin, s.hosts)
}

// agent has the processes under load.
type agent struct {
	setup
	url, dir          string
	addresses         [3]string // of HTTP, RPC and gossip
	server, simulator *process  // simulator is nil unless the hosts are remote
}

func startAgent(ctx context.Context, s setup) (_ *agent, err error) {
	a := &agent{setup: s}
	if a.dir, err = os.MkdirTemp("", "kilonova-bench-"); err != nil {
		return nil, err
	}
	if err = a.chooseAddresses(); err == nil {
		err = a.startServer(ctx)
	}
	if err == nil && s.remote {
		a.simulator, err = start(ctx, "hosts are registered", s.bin, "operator", "simulate",
			"-hosts", strconv.Itoa(s.hosts), "-retry-join", a.addresses[2],
			"-data-dir", filepath.Join(a.dir, "simulator"), "-peers="+strconv.FormatBool(s.peers))
	}
	if err != nil {
		a.stop()
		return nil, err
	}
	return a, nil
}

// chooseAddresses finds free ports. A server that restarts needs the same ones again.
func (a *agent) chooseAddresses() error {
	for i := range a.addresses {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return err
		}
		defer l.Close()
		a.addresses[i] = l.Addr().String()
	}
	a.url = "http://" + a.addresses[0]
	return nil
}

func (a *agent) startServer(ctx context.Context) (err error) {
	hosts := a.hosts
	if a.remote {
		hosts = 0
	}
	args := []string{"agent", "-dev", "-driver", "fake",
		"-hosts", strconv.Itoa(hosts), "-data-dir", a.dir, "-log-level", "warn",
		"-http-addr", a.addresses[0], "-rpc-addr", a.addresses[1], "-serf-addr", a.addresses[2]}
	if a.wal {
		config := filepath.Join(a.dir, "wal.hcl")
		if err := os.WriteFile(config, []byte(`server { raft_log_store = "wal" }`), 0o600); err != nil {
			return err
		}
		args = append(args, "-config", config)
	}
	a.server, err = start(ctx, "Kilonova is ready", a.bin, args...)
	return err
}

func (a *agent) stop() {
	a.simulator.kill() // thousands of hosts would take long to leave
	a.server.end(syscall.SIGTERM)
	_ = os.RemoveAll(a.dir)
}

// checked returns err, the result of a measurement, unless the simulator has exited. That would explain
// a failure, and make the figures of a success too good.
func (a *agent) checked(err error) error {
	if a.simulator == nil || errors.Is(err, context.Canceled) { // Ctrl-C also ends the simulator
		return err
	}
	select {
	case <-a.simulator.exited:
		return errors.New("the simulator has exited during the run: check whether the machine has enough memory")
	default:
		return err
	}
}

// hostProcesses returns the drivers and the simulator.
func (a *agent) hostProcesses() []int {
	if a.simulator != nil {
		return append(children(a.simulator.pid()), a.simulator.pid())
	}
	return children(a.server.pid())
}

// rss returns the agent's resident memory in MiB.
func (a *agent) rss() int { return residentMiB(a.server.pid()) }

func (a *agent) hostsRSS() (mib int) {
	for _, pid := range a.hostProcesses() {
		mib += residentMiB(pid)
	}
	return mib
}

// processorTimes are those of the agent, of the processes of its hosts, and of this program.
type processorTimes struct{ agent, hosts, load time.Duration }

func (a *agent) processorTimes() processorTimes {
	t := processorTimes{agent: processorTime(a.server.pid()), load: processorTime(os.Getpid())}
	for _, pid := range a.hostProcesses() {
		t.hosts += processorTime(pid)
	}
	return t
}

// since returns the times for each of n requests.
func (t processorTimes) since(before processorTimes, n int) processorTimes {
	each := func(d time.Duration) time.Duration { return (d / time.Duration(n)).Round(time.Microsecond) }
	return processorTimes{each(t.agent - before.agent), each(t.hosts - before.hosts), each(t.load - before.load)}
}

func (t processorTimes) String() string {
	return fmt.Sprintf("agent %v, driver or simulator %v, load %v", t.agent, t.hosts, t.load)
}

// process is a running program.
type process struct {
	cmd    *exec.Cmd
	exited chan struct{} // closed at the end of its output
}

// startWithin is long enough for a large state, and for many hosts.
const startWithin = 10 * time.Minute

// start runs a program, and waits until it prints a line with the text ready.
func start(ctx context.Context, ready, bin string, args ...string) (*process, error) {
	p := &process{exec.Command(bin, args...), make(chan struct{})}
	p.cmd.Stderr = os.Stderr
	out, err := p.cmd.StdoutPipe()
	if err == nil {
		err = p.cmd.Start()
	}
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, startWithin)
	defer cancel()
	defer context.AfterFunc(ctx, func() { _ = p.cmd.Process.Kill() })()
	for lines := bufio.NewScanner(out); lines.Scan(); {
		if strings.Contains(lines.Text(), ready) {
			go func() {
				defer close(p.exited)
				_, _ = io.Copy(io.Discard, out)
			}()
			return p, nil
		}
	}
	return nil, fmt.Errorf("%s %s did not become ready: %v", bin, args[0], p.cmd.Wait())
}

func (p *process) pid() int { return p.cmd.Process.Pid }

func (p *process) kill() { p.end(os.Kill) }

// end sends a signal and waits for the exit. p may be nil.
func (p *process) end(signal os.Signal) {
	if p != nil {
		_ = p.cmd.Process.Signal(signal)
		_ = p.cmd.Wait()
	}
}
