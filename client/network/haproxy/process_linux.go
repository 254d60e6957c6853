package haproxy

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/kilonova-cloud/kilonova/client/network/nsthread"
	"github.com/kilonova-cloud/kilonova/internal/filelock"
	"github.com/kilonova-cloud/kilonova/internal/wait"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/plugins/atomicfile"
)

const (
	// timeout limits a start, a reload, a stop and a question.
	timeout = 10 * time.Second
	// pollInterval is the time between two looks at a process that changes.
	pollInterval = 5 * time.Millisecond
	// signalInterval is the time after which a reload is asked for again.
	signalInterval = 500 * time.Millisecond
	// maxAnswer is far more than the statistics of the largest balancer.
	maxAnswer = 8 << 20
	maxLog    = 1 << 20
)

// Process is the HAProxy of one balancer, whether it runs or not. All that identifies it is in Dir, so a new agent
// takes it over. Its methods must not be called concurrently.
type Process struct {
	Dir       string
	Namespace string // the path of its network namespace
}

// Apply starts or reloads the process unless it has the balancer's configuration, and returns its status. replaced is
// the last status with another configuration, or nil.
func (p *Process) Apply(ctx context.Context, b *networks.HostBalancer) (status, replaced *Status, err error) {
	text := config(b)
	digest := fmt.Sprintf("%x", sha256.Sum256([]byte(text)))
	text += "global\n  description " + digest + "\n"
	running, err := p.running()
	if err != nil {
		return nil, nil, err
	}
	if running {
		replaced, _ = p.Status() // without an answer, a reload is the gentlest cure
		if replaced != nil && replaced.digest == digest {
			return replaced, nil, p.trimLog()
		}
	}
	if err := p.write(text); err != nil {
		return nil, nil, err
	}
	if !running {
		if err := p.start(); err != nil {
			return nil, nil, err
		}
	}
	status, err = p.await(ctx, digest, running)
	return status, replaced, err
}

func (p *Process) path(name string) string { return filepath.Join(p.Dir, name) }

// trimLog empties a long log. HAProxy adds a line whenever a member goes up or down.
func (p *Process) trimLog() error {
	if info, err := os.Stat(p.path(logFile)); err == nil && info.Size() > maxLog {
		return os.Truncate(p.path(logFile), 0)
	}
	return nil
}

func (p *Process) write(config string) error {
	if err := os.MkdirAll(filepath.Dir(p.Dir), 0o700); err != nil {
		return err
	}
	err := cmp.Or(os.MkdirAll(p.path(runDir), 0o700), os.Chmod(p.Dir, 0o755), os.WriteFile(p.path(logFile), nil, 0o600))
	if err != nil {
		return err
	}
	return atomicfile.Write(p.path(configFile), []byte(config), 0o644)
}

// running reports whether a process of HAProxy lives. All of them inherit the lock from start.
func (p *Process) running() (bool, error) { return filelock.Held(p.path(lockFile)) }

// credential returns the user of the process: that of HAProxy's package, or nobody.
func credential() *syscall.Credential {
	c := &syscall.Credential{Uid: 65534, Gid: 65534}
	if u, err := user.Lookup("haproxy"); err == nil && u.Uid != "0" {
		uid, _ := strconv.ParseUint(u.Uid, 10, 32) // ids are numbers on Linux
		gid, _ := strconv.ParseUint(u.Gid, 10, 32)
		c.Uid, c.Gid = uint32(uid), uint32(gid)
	}
	return c
}

func (p *Process) start() error {
	path, err := program()
	if err != nil {
		return err
	}
	owner := credential()
	if err := os.Chown(p.path(runDir), int(owner.Uid), int(owner.Gid)); err != nil {
		return err
	}
	lock, err := filelock.TakeForChild(p.path(lockFile))
	if errors.Is(err, filelock.ErrHeld) {
		return errors.New("HAProxy runs already")
	}
	if err != nil {
		return err
	}
	defer func() { _ = lock.Close() }()
	dir, err := os.Open(p.Dir)
	if err != nil {
		return err
	}
	defer func() { _ = dir.Close() }()
	log, err := os.OpenFile(p.path(logFile), os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return err
	}
	defer func() { _ = log.Close() }()
	// A user decides how much memory the process needs, so the kernel must end it before a guest or the agent.
	const expendable = `echo 1000 >/proc/self/oom_score_adj; exec "$0" "$@"`
	cmd := exec.Command("/bin/sh", "-c", expendable, path,
		"-W", "-S", "unix@"+inherited+masterSocket, "-f", inherited+configFile)
	cmd.Dir, cmd.Env = "/", []string{}
	cmd.Stderr, cmd.ExtraFiles = log, []*os.File{dir, lock}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Credential: owner}
	if err := nsthread.Inside(p.Namespace, cmd.Start); err != nil {
		return fmt.Errorf("start HAProxy: %w", err)
	}
	go func() { _ = cmd.Wait() }() // the next Apply notices its end
	return nil
}

// await waits until the process has the configuration with a digest. With reload it asks for that, repeatedly: the
// master ignores the signal until its last reload has ended.
func (p *Process) await(ctx context.Context, digest string, reload bool) (*Status, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for asked := (time.Time{}); ; {
		if s, err := p.Status(); err == nil && s.digest == digest {
			return s, nil
		}
		if reload && time.Since(asked) > signalInterval && p.signal(unix.SIGUSR2) == nil {
			asked = time.Now()
		}
		running, _ := p.running()
		if !running || !wait.Sleep(ctx, pollInterval) {
			return nil, errors.New("HAProxy does not take its configuration" + p.complaint())
		}
	}
}

// complaint returns HAProxy's first alert behind a colon, without the id of its process, or "".
func (p *Process) complaint() string {
	log, _ := os.ReadFile(p.path(logFile))
	for line := range strings.Lines(string(log)) {
		if _, text, ok := strings.Cut(line, ") : "); ok && strings.HasPrefix(line, "[ALERT]") {
			return fmt.Sprintf(": %.200s", strings.TrimSpace(text))
		}
	}
	return ""
}

// dial connects to a socket of the process, and returns the id of the process that has made it.
func (p *Process) dial(socket string) (conn *net.UnixConn, pid int, err error) {
	dir, err := os.Open(p.Dir)
	if err != nil {
		return nil, 0, err
	}
	defer func() { _ = dir.Close() }()
	short := fmt.Sprint("/proc/self/fd/", dir.Fd(), "/", socket) // the path of a socket has at most 107 bytes
	conn, err = net.DialUnix("unix", nil, &net.UnixAddr{Name: short})
	if err != nil {
		return nil, 0, fmt.Errorf("HAProxy does not answer: %w", errors.Unwrap(err))
	}
	var peer *unix.Ucred
	if raw, err := conn.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { peer, _ = unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED) })
	}
	if peer == nil || peer.Uid != credential().Uid || peer.Pid <= 1 { // its user can replace the socket by a link
		_ = conn.Close()
		return nil, 0, fmt.Errorf("%s does not belong to HAProxy", socket)
	}
	return conn, int(peer.Pid), nil
}

// Status asks the process. It may be called concurrently with the other methods.
func (p *Process) Status() (*Status, error) {
	conn, _, err := p.dial(statsSocket)
	if err != nil {
		return nil, err
	}
	defer func() { _ = conn.Close() }()
	_ = conn.SetDeadline(time.Now().Add(timeout))
	if _, err := io.WriteString(conn, statusCommand); err != nil {
		return nil, err
	}
	answer, err := io.ReadAll(io.LimitReader(conn, maxAnswer))
	if err != nil {
		return nil, err
	}
	return parseStatus(string(answer))
}

// signal sends a signal to the master process.
func (p *Process) signal(sig unix.Signal) error {
	conn, pid, err := p.dial(masterSocket)
	if err != nil {
		return err
	}
	_ = conn.Close()
	if sig == unix.SIGKILL {
		pid = -pid // with its workers
	}
	return unix.Kill(pid, sig)
}

// Remove ends the process with its connections, and removes its directory.
func (p *Process) Remove() error {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	for {
		running, err := p.running()
		if err != nil {
			return err
		}
		if !running {
			return os.RemoveAll(p.Dir)
		}
		err = p.signal(unix.SIGKILL)
		if !wait.Sleep(ctx, pollInterval) {
			return errors.Join(errors.New("HAProxy does not end"), err)
		}
	}
}
