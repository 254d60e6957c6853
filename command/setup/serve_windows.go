package setup

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"golang.org/x/sys/windows"
	"golang.org/x/sys/windows/svc"
	"golang.org/x/sys/windows/svc/eventlog"

	"github.com/kilonova-cloud/kilonova/internal/secretfile"
)

// stopTimeout is how long an agent may take to stop.
const stopTimeout = 30 * time.Second

// Serve runs an agent as the service, with os.Stdout and os.Stderr in its log file. The service
// manager must have started this process.
func Serve(ctx context.Context, agent Agent) error {
	err := svc.Run(serviceName, handler{ctx, agent})
	if errors.Is(err, windows.ERROR_FAILED_SERVICE_CONTROLLER_CONNECT) {
		return errors.New("only the service manager runs this command (want `kilonova agent` in a terminal)")
	}
	return err
}

type handler struct {
	ctx   context.Context
	agent Agent
}

// Execute implements svc.Handler.
func (h handler) Execute(_ []string, requests <-chan svc.ChangeRequest, status chan<- svc.Status) (bool, uint32) {
	if err := openLog(); err != nil {
		if events, openErr := eventlog.Open(serviceName); openErr == nil {
			_, _ = events.Error(1, "Cannot start the agent: "+err.Error()), events.Close()
		}
		return true, 1
	}
	ctx, cancel := context.WithCancel(h.ctx)
	defer cancel()
	bound := func(pattern string) { go boundLogs(ctx, pattern) }
	bound(logFile)
	reload, ended := make(chan os.Signal, 1), make(chan error, 1)
	go func() { ended <- h.agent(ctx, reload, bound) }()
	status <- svc.Status{State: svc.Running,
		Accepts: svc.AcceptStop | svc.AcceptPreShutdown | svc.AcceptShutdown | svc.AcceptParamChange}
	var tooLate <-chan time.Time
	for {
		select {
		case r := <-requests:
			switch r.Cmd {
			case svc.Interrogate:
				status <- r.CurrentStatus
			case svc.ParamChange:
				select {
				case reload <- syscall.SIGHUP:
				default:
				}
			case svc.Stop, svc.PreShutdown, svc.Shutdown:
				status <- svc.Status{State: svc.StopPending, WaitHint: uint32(stopTimeout.Milliseconds())}
				tooLate = time.After(stopTimeout)
				cancel()
			}
		case <-tooLate:
			log.Printf("the agent has not stopped within %v, ending it", stopTimeout)
			return false, 0
		case err := <-ended:
			if err != nil && ctx.Err() == nil {
				// Windows restarts a service whose process ends without reporting that it has stopped.
				log.Printf("the agent has failed: %v", err)
				os.Exit(1)
			}
			return false, 0
		}
	}
}

// openLog also protects root, before anything in it is read.
func openLog() error {
	for _, dir := range []string{root, filepath.Dir(logFile)} {
		if err := secretfile.MakeDir(dir); err != nil {
			return err
		}
	}
	f, err := os.OpenFile(logFile, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	os.Stdout, os.Stderr = f, f
	log.SetOutput(f)
	if err := windows.SetStdHandle(windows.STD_ERROR_HANDLE, windows.Handle(f.Fd())); err != nil { // for panics
		return fmt.Errorf("redirect stderr: %w", err)
	}
	return nil
}

const maxLogBytes = 10 << 20

// boundLogs limits the size of the files that match a pattern, until ctx ends.
func boundLogs(ctx context.Context, pattern string) {
	for tick := time.Tick(5 * time.Second); ; {
		paths, _ := filepath.Glob(pattern)
		for _, path := range paths {
			if err := rotate(path); err != nil {
				log.Printf("cannot rotate a log: %v", err)
			}
		}
		select {
		case <-tick:
		case <-ctx.Done():
			return
		}
	}
}

// rotate moves the content of a large log to PATH.1. It copies and truncates, because Windows renames
// no file that a driver or a reader has open. A line that is written in between is lost.
func rotate(path string) error {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	if info, err := f.Stat(); err != nil || info.Size() < maxLogBytes {
		return err
	}
	old, err := os.Create(path + ".1")
	if err == nil {
		_, err = old.ReadFrom(f)
		defer old.Close()
	}
	return errors.Join(err, f.Truncate(0)) // also if the disk is full
}
