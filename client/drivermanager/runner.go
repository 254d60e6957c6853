package drivermanager

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"time"

	"github.com/hashicorp/go-plugin/runner"
)

// attached implements go-plugin's interface for a process that is already running.
type attached struct {
	proc *process
}

var _ runner.AttachedRunner = (*attached)(nil)

// Wait returns when the process has exited or was released. In the second case go-plugin must end
// its goroutines, too.
func (a *attached) Wait(ctx context.Context) error {
	select {
	case <-a.proc.exited:
		return a.proc.exit
	case <-a.proc.released:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (a *attached) Kill(context.Context) error { return a.proc.kill() }

func (a *attached) ID() string { return strconv.Itoa(a.proc.pid) }

func (a *attached) PluginToHost(network, address string) (string, string, error) {
	return network, address, nil
}

func (a *attached) HostToPlugin(network, address string) (string, string, error) {
	return network, address, nil
}

// started implements go-plugin's interface for a process that it starts.
//
// The plugin's stdout and stderr are files, not pipes as by default in go-plugin. The agent would
// be the only reader of a pipe, so a plugin that outlives the agent would be killed by SIGPIPE when
// it writes to its log.
type started struct {
	attached
	config *Config
	cmd    *exec.Cmd
	record *record
	stdout *handshake
	// logStart is the offset in the log file at which the output of this process begins.
	logStart int64

	// If ctx ends before a call of keepRunning, the process is killed. keepRunning returns false if
	// this has happened.
	ctx         context.Context
	keepRunning func() bool
}

var _ runner.Runner = (*started)(nil)

func (s *started) Start(context.Context) error {
	if err := s.fork(); err != nil {
		return err
	}
	return s.track()
}

func (s *started) stdoutPath() string {
	return filepath.Join(s.config.StateDir, s.config.Name+".handshake")
}

// fork starts the process with its output in files.
func (s *started) fork() error {
	out, err := os.OpenFile(s.stdoutPath(), os.O_CREATE|os.O_TRUNC|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	defer out.Close() // the child has its own descriptor
	log, err := os.OpenFile(s.config.LogFile, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	defer log.Close()
	s.logStart, _ = log.Seek(0, io.SeekEnd) // fails only for a pipe or a terminal
	s.cmd.Stdin, s.cmd.Stdout, s.cmd.Stderr = nil, out, log
	detached(s.cmd)
	return s.cmd.Start()
}

// track records the new process and prepares the handshake. After an error the process has ended.
func (s *started) track() error {
	if err := s.saveRecord(); err != nil {
		_ = killGroup(s.cmd.Process)
		_ = s.cmd.Wait()
		return err
	}
	proc := s.proc
	s.keepRunning = context.AfterFunc(s.ctx, func() { _ = proc.kill() })
	s.stdout = &handshake{path: s.stdoutPath(), proc: proc}
	return nil
}

// saveRecord writes the process's record before the handshake. If the agent crashes during the
// start, the next agent finds the process and replaces it.
func (s *started) saveRecord() (err error) {
	s.record.PID = s.cmd.Process.Pid
	if s.record.StartTime, err = startTime(s.record.PID); err != nil {
		return fmt.Errorf("read the start time of the process: %w", err)
	}
	if s.proc, err = watch(s.record.PID, s.cmd); err != nil {
		return err
	}
	if err = s.record.save(s.config); err != nil {
		s.proc.release()
	}
	return err
}

func (s *started) Stdout() io.ReadCloser { return s.stdout }

// Stderr returns an empty reader, because the output goes to the log file.
func (s *started) Stderr() io.ReadCloser { return io.NopCloser(eof{}) }

type eof struct{}

func (eof) Read([]byte) (int, error) { return 0, io.EOF }

func (s *started) Name() string { return s.cmd.Path }

func (s *started) Diagnose(context.Context) string {
	return fmt.Sprintf("%v did not complete the handshake of a driver plugin; see %s", s.cmd.Args, s.config.LogFile)
}

// handshake is a reader of the first line in the plugin's stdout file.
type handshake struct {
	path string
	proc *process
	rest []byte
	done bool
}

const handshakePoll = 2 * time.Millisecond

func (h *handshake) Read(b []byte) (int, error) {
	if !h.done {
		h.done = true
		if err := h.fetch(); err != nil {
			return 0, err
		}
	}
	if len(h.rest) == 0 {
		return 0, io.EOF
	}
	n := copy(b, h.rest)
	h.rest = h.rest[n:]
	return n, nil
}

// fetch waits for the line or for the exit of the process. It needs no timeout, because go-plugin
// kills the process after the start timeout.
func (h *handshake) fetch() error {
	tick := time.NewTicker(handshakePoll)
	defer tick.Stop()
	for last := false; ; {
		raw, err := os.ReadFile(h.path)
		if err != nil {
			return err
		}
		for i, c := range raw {
			if c == '\n' {
				h.rest = raw[:i+1]
				return nil
			}
		}
		if last {
			h.rest = raw
			return nil
		}
		select {
		case <-tick.C:
		case <-h.proc.exited:
			last = true // read again, because the process may have written the line before its exit
		case <-h.proc.released:
			last = true
		}
	}
}

func (h *handshake) Close() error { return nil }
