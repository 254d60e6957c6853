package setup

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
	"unsafe"

	"golang.org/x/sys/windows"
	"golang.org/x/sys/windows/registry"
	"golang.org/x/sys/windows/svc"
	"golang.org/x/sys/windows/svc/mgr"

	"github.com/kilonova-cloud/kilonova/command/agent/firewall"
	"github.com/kilonova-cloud/kilonova/internal/secretfile"
)

const serviceName = "kilonova"

// Supported returns why this process cannot set the machine up, or must not read Dir, or nil.
func Supported() error {
	if !windows.GetCurrentProcessToken().IsElevated() {
		return errors.New("this command needs the rights of an administrator (want a terminal that was opened " +
			"with \"Run as administrator\")")
	}
	// Every user can create directories in ProgramData, and a configuration can name programs to run.
	if _, err := secretfile.CheckDir(root); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// runScript runs each line as a program with arguments, which have no spaces.
func runScript(ctx context.Context, script string) error {
	for line := range strings.Lines(script) {
		words := strings.Fields(line)
		if _, err := run(ctx, words[0], words[1:]...); err != nil {
			return err
		}
	}
	return nil
}

const errNoService = windows.ERROR_SERVICE_DOES_NOT_EXIST

// withService calls f with the service. It creates a missing one if create is set.
func withService(create bool, f func(*mgr.Service) error) error {
	manager, err := mgr.Connect()
	if err != nil {
		return fmt.Errorf("connect to the service manager: %w", err)
	}
	defer manager.Disconnect()
	s, err := manager.OpenService(serviceName)
	if create && errors.Is(err, errNoService) {
		s, err = manager.CreateService(serviceName, program, mgr.Config{StartType: mgr.StartAutomatic,
			ErrorControl: mgr.ErrorNormal, DisplayName: "Kilonova agent",
			Description: "Runs the instances of a Kilonova cloud on this machine."}, "service", "run")
	}
	if err != nil {
		return fmt.Errorf("service %s: %w", serviceName, err)
	}
	defer s.Close()
	return f(s)
}

func startStep(text string) Step {
	return Step{Text: text, Detail: "as the service " + serviceName + ", with the log " + logFile,
		Do: func(context.Context) error { return withService(true, start) }}
}

func start(s *mgr.Service) error {
	const keep = windows.SERVICE_NO_CHANGE
	if err := windows.ChangeServiceConfig(s.Handle, keep, mgr.StartAutomatic, keep, nil, nil, nil, nil, nil, nil,
		nil); err != nil {
		return fmt.Errorf("enable the service: %w", err)
	}
	// Windows repeats the last action for all further failures.
	restart := []mgr.RecoveryAction{{Type: mgr.ServiceRestart, Delay: 2 * time.Second}}
	if err := s.SetRecoveryActions(restart, 3600); err != nil {
		return fmt.Errorf("set the restart after failures: %w", err)
	}
	if err := stopFirst(true); err != nil {
		return fmt.Errorf("set the order of the shutdown: %w", err)
	}
	if err := s.Start(); !errors.Is(err, windows.ERROR_SERVICE_ALREADY_RUNNING) {
		return err
	}
	return nil
}

// stopFirst puts the service at the head of those that Windows stops in order, or takes it out. An
// agent that saw Hyper-V stop its guests would record them as SHUTOFF.
func stopFirst(first bool) error {
	const name = "PreshutdownOrder"
	key, err := registry.OpenKey(registry.LOCAL_MACHINE, `SYSTEM\CurrentControlSet\Control`,
		registry.QUERY_VALUE|registry.SET_VALUE)
	if err != nil {
		return err
	}
	defer key.Close()
	order, _, err := key.GetStringsValue(name)
	if err != nil && !errors.Is(err, registry.ErrNotExist) {
		return err
	}
	if order = slices.DeleteFunc(order, func(s string) bool { return s == serviceName || s == "" }); first {
		order = slices.Insert(order, 0, serviceName)
	}
	return key.SetStringsValue(name, order)
}

func enabled(context.Context) (automatic bool) {
	_ = withService(false, func(s *mgr.Service) error {
		var c struct { // s.Config asks for more, and fails under Wine
			windows.QUERY_SERVICE_CONFIG
			_ [4 << 10]byte // for its strings
		}
		err := windows.QueryServiceConfig(s.Handle, &c.QUERY_SERVICE_CONFIG, uint32(unsafe.Sizeof(c)), new(uint32))
		automatic = err == nil && c.StartType == mgr.StartAutomatic
		return err
	})
	return automatic
}

func active(context.Context) (runs bool) {
	_ = withService(false, func(s *mgr.Service) error {
		status, err := s.Query()
		runs = status.State == svc.StartPending || status.State == svc.Running
		return err
	})
	return runs
}

// stop waits until the service has stopped, if there is one.
func stop(ctx context.Context) error {
	err := withService(false, func(s *mgr.Service) error {
		for deadline := time.Now().Add(2 * stopTimeout); time.Now().Before(deadline); {
			status, err := s.Query()
			if err != nil || status.State == svc.Stopped {
				return err
			}
			if status.State == svc.Running {
				_, _ = s.Control(svc.Stop) // the next state shows the result
			}
			select {
			case <-time.After(100 * time.Millisecond):
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		return fmt.Errorf("the service %s does not stop", serviceName)
	})
	if errors.Is(err, errNoService) {
		return nil
	}
	return err
}

// logEnd returns where the agent's log is, and its last lines.
func logEnd(_ context.Context, lines int) (source, text string) {
	data, _ := os.ReadFile(logFile)
	all := slices.Collect(strings.Lines(string(data)))
	return logFile, strings.TrimSpace(strings.Join(all[max(0, len(all)-lines):], ""))
}

// Reload tells the service to read its configuration again.
func Reload() error {
	err := withService(false, func(s *mgr.Service) error {
		_, err := s.Control(svc.ParamChange)
		return err
	})
	if errors.Is(err, errNoService) {
		return errors.New("this machine has no service kilonova (want `kilonova join` first)")
	}
	return err
}

// Remove returns the steps that remove the service, its firewall rules and its program.
func Remove() (steps []Step, err error) {
	switch err := withService(false, func(*mgr.Service) error { return nil }); {
	case err == nil:
		steps = append(steps, Step{Text: "stop and delete the service " + serviceName + ", and its firewall rules",
			Do: func(ctx context.Context) error {
				if err := errors.Join(stop(ctx), stopFirst(false)); err != nil {
					return err
				}
				_ = runScript(ctx, firewall.RemoveFromWindows) // there may be none
				return withService(false, (*mgr.Service).Delete)
			}})
	case !errors.Is(err, errNoService):
		return nil, err
	}
	if exists(program) {
		steps = append(steps, Step{Text: "delete " + program, Do: func(context.Context) error {
			defer os.Remove(filepath.Dir(program)) // if it is empty
			return removeProgram()
		}})
	}
	return steps, nil
}
