package hyperv

import (
	"cmp"
	"context"
	"errors"
	"syscall"

	"github.com/kilonova-cloud/kilonova/drivers/hyperv/wmi"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// invalid and notSupported are for messages that the instance's owner reads, so they name nothing of the host.
func invalid(format string, args ...any) error {
	return driver.Errorf(driver.KindInvalid, format, args...)
}

func notSupported(format string, args ...any) error {
	return driver.Errorf(driver.KindNotSupported, format, args...)
}

func conflict(format string, args ...any) error {
	return driver.Errorf(driver.KindConflict, format, args...)
}

func unavailable(format string, args ...any) error {
	return driver.Errorf(driver.KindUnavailable, format, args...)
}

func notFound(id string) error {
	return driver.Errorf(driver.KindNotFound, "instance %s has no virtual machine on this host", id)
}

const needsRights = "run the agent as SYSTEM, or elevated as an administrator"

var (
	errNoRole = unavailable("the Hyper-V role is missing on this host; install it with " +
		"'Install-WindowsFeature Hyper-V -IncludeManagementTools -Restart'")
	// errNoAnswer explains an empty list, which WMI returns instead of an error in both cases.
	errNoAnswer = unavailable("Hyper-V lists nothing: the service vmms is starting or stopped, or the driver "+
		"lacks rights (%s)", needsRights)
	// errGone is for an object that a call names. The repetition of the method sees what became of it.
	errGone = unavailable("an object of Hyper-V has gone during the call")
)

// wmiError gives an error of the layer a kind. ctx is the caller's, without the timeout of the call.
func wmiError(ctx context.Context, what string, namespace wmi.Namespace, err error) error {
	switch code := wmi.CodeOf(err); {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		return ctx.Err()
	case errors.Is(err, context.DeadlineExceeded):
		return driver.Errorf(driver.KindTimeout, "%s: WMI has not answered within call_timeout", what)
	case code == wmi.NotFound:
		return errGone
	case code == wmi.InvalidNamespace && namespace == wmi.Virtualization:
		return errNoRole
	case code == wmi.AccessDenied:
		return unavailable("%s: %v; %s", what, err, needsRights)
	}
	return unavailable("%s: %v", what, err)
}

// Return codes of methods, which are also the error codes of jobs.
const (
	codeDone       = 0
	codeJobStarted = 4096
)

// meanings has the codes with a meaning. Those below 4096 are CIM's, the others Hyper-V's. None is the
// user's fault: the driver has checked the user's values.
var meanings = map[uint32]struct {
	kind driver.Kind
	text string
}{
	1: {text: "not supported"}, 32770: {text: "not supported"},
	3: {driver.KindTimeout, "timeout"}, 32772: {driver.KindTimeout, "timeout"},
	4: {text: "invalid parameter"}, 32773: {text: "invalid parameter"}, 32776: {text: "wrong data type"},
	5: {driver.KindConflict, "wrong state"}, 32775: {driver.KindConflict, "wrong state"},
	6: {driver.KindConflict, "in use"}, 32774: {driver.KindConflict, "in use"},
	32769: {driver.KindUnavailable, "access denied; " + needsRights},
	32771: {driver.KindUnavailable, "status unknown"},
	32777: {driver.KindUnavailable, "not available"},
	32778: {driver.KindExhausted, "out of memory"},
}

// unexplained wraps a failure of a method whose code has no meaning.
type unexplained struct{ error }

func (u unexplained) Unwrap() error { return u.error }

// codeError returns the error for a code. detail is a job's own text, in the language of the host.
func codeError(method string, code uint32, detail string) error {
	m, known := meanings[code]
	err := driver.Errorf(cmp.Or(m.kind, driver.KindInternal), "Hyper-V failed at %s: %s (code %d)", method,
		cmp.Or(detail, m.text, "no reason given"), code)
	if !known {
		return unexplained{err}
	}
	return err
}

// fileError gives an error of the file system a kind.
func fileError(err error) error {
	const windowsDiskFull = syscall.Errno(112)
	switch {
	case errors.Is(err, wmi.ErrDiskFull), errors.Is(err, syscall.ENOSPC), errors.Is(err, windowsDiskFull):
		return driver.Errorf(driver.KindExhausted, "%v", err)
	case errors.Is(err, wmi.ErrInUse):
		return unavailable("%v", err)
	}
	return err
}

// inContext says in an error what has failed, and keeps its kind. err may be nil.
func inContext(err error, what string) error {
	e, ok := errors.AsType[*driver.Error](err)
	if !ok {
		return err
	}
	return &driver.Error{Kind: e.Kind, Retryable: e.Retryable, Message: what + ": " + e.Message}
}
