package hyperv

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/drivers/hyperv/wmi"
	"github.com/kilonova-cloud/kilonova/internal/wait"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// Hyper-V's services, of which a host has one each.
const (
	systemService    = "Msvm_VirtualSystemManagementService"
	imageService     = "Msvm_ImageManagementService"
	snapshotService  = "Msvm_VirtualSystemSnapshotService"
	migrationService = "Msvm_VirtualSystemMigrationService"
)

// limit bounds one call of the layer.
func (h *host) limit(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, time.Duration(h.cfg.CallTimeout))
}

// query runs a query in any namespace.
func query[T any](ctx context.Context, h *host, namespace wmi.Namespace, wql string) ([]T, error) {
	call, cancel := h.limit(ctx)
	defer cancel()
	objects, err := h.wmi.Query(call, namespace, wql)
	_, from, _ := strings.Cut(wql, " FROM ")
	class, _, _ := strings.Cut(from, " ")
	return decodeAll[T](objects, wmiError(ctx, "ask WMI for "+class, namespace, err))
}

// list returns the objects of a class of Hyper-V that meet all conditions.
func list[T any](ctx context.Context, h *host, class string, conditions ...string) ([]T, error) {
	wql := "SELECT * FROM " + class
	if len(conditions) > 0 {
		wql += " WHERE " + strings.Join(conditions, " AND ")
	}
	return query[T](ctx, h, wmi.Virtualization, wql)
}

func equal(property, text string) string { return property + " = " + wmi.Quote(text) }

func begins(property, text string) string { return property + " LIKE " + wmi.Prefix(text) }

// first returns the one object that a list must have.
func first[T any](objects []T, err error) (object T, _ error) {
	if err != nil {
		return object, err
	}
	if len(objects) == 0 {
		return object, errNoAnswer
	}
	return objects[0], nil
}

func associated[T any](ctx context.Context, h *host, path wmi.Path, association, class string) ([]T, error) {
	call, cancel := h.limit(ctx)
	defer cancel()
	objects, err := h.wmi.Associated(call, path, association, class)
	return decodeAll[T](objects, wmiError(ctx, association, path.Namespace(), err))
}

func decodeAll[T any](objects []wmi.Object, err error) ([]T, error) {
	all := make([]T, len(objects))
	for i := 0; i < len(objects) && err == nil; i++ {
		all[i], err = wmi.Decode[T](objects[i])
	}
	if err != nil {
		return nil, err
	}
	return all, nil
}

// object is any object with all its values.
type object struct{ wmi.Object }

// service returns the path of a service, which never changes.
func (h *host) service(ctx context.Context, class string) (wmi.Path, error) {
	if path, found := h.services.Load(class); found {
		return path.(wmi.Path), nil
	}
	s, err := first(list[object](ctx, h, class))
	if err == nil {
		h.services.Store(class, s.Path)
	}
	return s.Path, err
}

// invoke calls a method. It returns the path of the job, if one goes on, and does not wait for it.
func (h *host) invoke(ctx context.Context, path wmi.Path, method string,
	args wmi.Values) (wmi.Values, wmi.Path, error) {
	call, cancel := h.limit(ctx)
	defer cancel()
	out, code, err := h.wmi.Invoke(call, path, method, args)
	job, _ := out["Job"].(string)
	switch {
	case err != nil:
		return nil, "", wmiError(ctx, method, path.Namespace(), err)
	case code == codeDone:
		return out, "", nil
	case code == codeJobStarted && job != "":
		return out, wmi.Path(job), nil
	case path.Namespace() != wmi.Virtualization: // other providers have codes of their own
		return nil, "", driver.Errorf(driver.KindInternal, "%s failed with code %d (0x%X)", method, code, code)
	}
	return out, "", codeError(method, code, "")
}

// run calls a method and waits for its job.
func (h *host) run(ctx context.Context, path wmi.Path, method string, args wmi.Values) (wmi.Values, error) {
	out, path, err := h.invoke(ctx, path, method, args)
	if err != nil || path == "" {
		return out, err
	}
	return out, h.await(ctx, path, method)
}

// await waits for the job of a method. If ctx ends first, it terminates the job.
func (h *host) await(ctx context.Context, path wmi.Path, method string) error {
	var j job
	err := poll(ctx, func() (bool, error) {
		next, err := h.job(ctx, path)
		if err == nil {
			j = next
		}
		return j.ended(), err
	})
	if ctx.Err() != nil && !j.ended() {
		brief, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
		defer cancel()
		h.terminate(brief, j)
	}
	if err != nil {
		return err
	}
	if j.JobState == jobWarnings {
		h.log.Warn("job of Hyper-V ended with a warning", "method", method, "warning", j.ErrorDescription)
	}
	return j.failure(method)
}

// ask runs a method of one of Hyper-V's services, and returns its out parameters.
func (h *host) ask(ctx context.Context, service, method string, args wmi.Values) (out wmi.Values, _ error) {
	again := isBusy
	if service == systemService {
		again = isTransient
	}
	err := retry(ctx, again, func() (err error) {
		out, err = h.askOnce(ctx, service, method, args)
		return err
	})
	return out, err
}

// askOnce is ask without repetitions, for a caller that must first read what a failed call has left.
func (h *host) askOnce(ctx context.Context, service, method string, args wmi.Values) (wmi.Values, error) {
	path, err := h.service(ctx, service)
	if err != nil {
		return nil, err
	}
	return h.run(ctx, path, method, args)
}

// do is ask for a method without results.
func (h *host) do(ctx context.Context, service, method string, args wmi.Values) error {
	_, err := h.ask(ctx, service, method, args)
	return err
}

// results decodes the out parameters of a method.
func results[T any](out wmi.Values, err error) (result T, _ error) {
	if err != nil {
		return result, err
	}
	return wmi.Decode[T](wmi.Object{Class: "the answer", Values: out})
}

type job struct {
	wmi.Object
	JobState, ErrorCode, PercentComplete      uint16
	Cancellable                               bool
	ErrorDescription, ErrorSummaryDescription string
}

const (
	jobCompleted = 7
	jobWarnings  = 32768
)

func (j *job) ended() bool {
	return slices.Contains([]uint16{jobCompleted, 8, 9, 10, jobWarnings}, j.JobState)
}

// failure returns the error of a job that has ended, or nil.
func (j *job) failure(method string) error {
	if (j.JobState == jobCompleted || j.JobState == jobWarnings) && j.ErrorCode == 0 {
		return nil
	}
	detail := j.ErrorDescription
	if !strings.Contains(detail, j.ErrorSummaryDescription) {
		detail = fmt.Sprint(j.ErrorSummaryDescription, " ", detail)
	}
	return codeError(method, uint32(j.ErrorCode), strings.Join(strings.Fields(detail), " "))
}

func (h *host) job(ctx context.Context, path wmi.Path) (job, error) {
	call, cancel := h.limit(ctx)
	defer cancel()
	o, err := h.wmi.Get(call, path)
	if err != nil {
		return job{}, wmiError(ctx, "read a job", wmi.Virtualization, err)
	}
	return wmi.Decode[job](o)
}

// terminate asks a job to end, if it can. The caller sees in the job's state whether it does.
func (h *host) terminate(ctx context.Context, j job) {
	if !j.Cancellable {
		return
	}
	if _, _, err := h.invoke(ctx, j.Path, "RequestStateChange", wmi.Values{"RequestedState": uint16(4)}); err != nil {
		h.log.Debug("job of Hyper-V not terminated", "job", j.Path, "error", err)
	}
}

// poll calls done until it returns true or an error: first quickly, and then four times a second.
func poll(ctx context.Context, done func() (bool, error)) error {
	return wait.Poll(ctx, wait.Backoff{Min: 5 * time.Millisecond, Max: 250 * time.Millisecond}, done)
}
