package redfish

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/stmcginnis/gofish/schemas"
)

// object is the body of a request.
type object = map[string]any

const (
	failedAttempts = 3  // of a request with a server error or a lost connection
	busyAttempts   = 10 // of a request that the BMC refuses for now
)

// busyMessage matches the errors of iDRAC and iLO while they work on an earlier request.
var busyMessage = regexp.MustCompile(
	`SYS518|RAC0679|ActionParameterValueConflict|InvalidOperationForSystemState|UnableToModifyDuringSystemPOST`)

// retrying is a transport that repeats a request after a transient failure. All requests of the driver
// name a state, so a repetition does no harm.
type retrying struct {
	next  http.RoundTripper
	pause time.Duration
}

// RoundTrip implements http.RoundTripper.
func (t retrying) RoundTrip(original *http.Request) (resp *http.Response, err error) {
	for attempt := 1; ; attempt++ {
		req := original.Clone(original.Context())
		req.Header.Set("OData-Version", "4.0")
		if req.GetBody != nil {
			if req.Body, err = req.GetBody(); err != nil {
				return nil, err
			}
		}
		resp, err = t.next.RoundTrip(req)
		if attempt >= attemptsFor(resp, err) {
			return resp, err
		}
		if err := sleep(req.Context(), t.pause); err != nil {
			return nil, err
		}
	}
}

// attemptsFor returns how often a request with that outcome is sent. It replaces the body of a refusal
// with a copy, which needs no Close.
func attemptsFor(resp *http.Response, err error) int {
	if errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE) {
		return failedAttempts
	}
	if err != nil || resp.StatusCode < http.StatusBadRequest {
		return 1
	}
	body, _ := io.ReadAll(io.LimitReader(resp.Body, 1<<16)) // the status is the error
	_ = resp.Body.Close()
	resp.Body = io.NopCloser(bytes.NewReader(body))
	switch {
	case busyMessage.Match(body):
		return busyAttempts
	case resp.StatusCode >= http.StatusInternalServerError:
		return failedAttempts
	}
	return 1
}

func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

var errUnchanged = errors.New("the BMC has accepted the request, but shows no change")

// await polls until done. After limit the error is errUnchanged.
func (b *bmc) await(limit time.Duration, done func() (bool, error)) error {
	for end := time.Now().Add(limit); ; {
		if ok, err := done(); ok || err != nil {
			return err
		}
		if time.Now().After(end) {
			return errUnchanged
		}
		if err := sleep(b.ctx, b.pause); err != nil {
			return err
		}
	}
}

// statusOf returns the HTTP status with which the BMC has refused a request, or 0 for other errors.
func statusOf(err error) int {
	if refusal, ok := errors.AsType[*schemas.Error](err); ok {
		return refusal.HTTPReturnedStatusCode
	}
	return 0
}

// get reads a resource, for properties that gofish hides.
func (b *bmc) get(path string, into any) error {
	resp, err := b.client.Get(path)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	return json.NewDecoder(resp.Body).Decode(into)
}

// headerOf closes an answer, and returns its header.
func headerOf(resp *http.Response, err error) (http.Header, error) {
	if err != nil {
		return nil, err
	}
	return resp.Header, resp.Body.Close()
}

// post calls an action. gofish's own calls send If-Match, which iDRAC 10 refuses.
func (b *bmc) post(target string, body object) error {
	_, err := headerOf(b.client.Post(target, body))
	return err
}

// patch changes a resource. Some BMCs demand its ETag, some demand the strong form of a weak one, and
// some refuse their own.
func (b *bmc) patch(path string, body object) error {
	header, err := headerOf(b.client.Get(path))
	if err != nil {
		return err
	}
	etag := header.Get("ETag")
	for _, form := range slices.Compact([]string{etag, strings.TrimPrefix(etag, "W/"), ""}) {
		condition := map[string]string{}
		if form != "" {
			condition["If-Match"] = form
		}
		_, err = headerOf(b.client.PatchWithHeaders(path, body, condition))
		if statusOf(err) != http.StatusPreconditionFailed {
			break
		}
	}
	return err
}

// awaitTask waits for the end of a task. path is that of the task, or of its monitor, which answers 202
// until then.
func (b *bmc) awaitTask(path string) error {
	return b.await(taskTimeout, func() (bool, error) {
		resp, err := b.client.Get(path)
		if statusOf(err) == http.StatusNotFound { // iDRAC names a task before it exists
			return false, nil
		}
		if err != nil {
			return false, err
		}
		defer resp.Body.Close()
		var task struct {
			TaskState  string
			TaskStatus schemas.Health
			Messages   []struct{ Message string }
		}
		_ = json.NewDecoder(resp.Body).Decode(&task) // a monitor may send no body
		aborted := slices.Contains([]string{"Exception", "Killed", "Cancelled"}, task.TaskState)
		switch {
		case aborted || task.TaskStatus == schemas.CriticalHealth: // a task can be Completed with errors
			return false, fmt.Errorf("the task %s has failed: %v", path, task.Messages)
		case task.TaskState == "":
			return resp.StatusCode != http.StatusAccepted, nil
		}
		return task.TaskState == "Completed", nil
	})
}
