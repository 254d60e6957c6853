package selftest

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"time"

	"github.com/gophercloud/gophercloud/v2"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/internal/wait"
)

// object is a JSON object in a request.
type object = map[string]any

var pauses = wait.Backoff{Min: 50 * time.Millisecond, Max: time.Second}

func (a API) get(ctx context.Context, path string, answer any) error {
	return a(ctx, http.MethodGet, path, nil, answer)
}

// Write awaits the answer also after ctx has ended. Otherwise the server could create a resource after the sweep.
func (a API) Write(ctx context.Context, method, path string, body, answer any) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Minute)
	defer cancel()
	return a(ctx, method, path, body, answer)
}

// create makes an item, and returns its id. kind is the key around it. If item is not nil, it gets the other fields.
func (a API) create(ctx context.Context, path, kind string, fields object, item any) (string, error) {
	var answer map[string]json.RawMessage
	if err := a.Write(ctx, http.MethodPost, path, object{kind: fields}, &answer); err != nil {
		return "", fmt.Errorf("create a %s: %w", kind, err)
	}
	var made struct{ ID string }
	err := json.Unmarshal(answer[kind], &made)
	if err == nil && item != nil {
		err = json.Unmarshal(answer[kind], item)
	}
	return made.ID, err
}

func isOutage(err error) bool {
	statuses := []int{http.StatusServiceUnavailable, http.StatusTooManyRequests}
	refused, _ := errors.AsType[gophercloud.ErrUnexpectedResponseCode](err)
	return errors.As(err, new(*net.OpError)) || errors.Is(err, io.EOF) || api.IsStatus(err, statuses...) ||
		slices.Contains(statuses, refused.Actual)
}

// outageLimit is enough for an election, or the restart of an agent.
const outageLimit = time.Minute

// poll is wait.Poll, and goes on during a short outage.
func poll(ctx context.Context, pauses wait.Backoff, done func() (bool, error)) error {
	answered := time.Now()
	return wait.Poll(ctx, pauses, func() (bool, error) {
		finished, err := done()
		if isOutage(err) && time.Since(answered) < outageLimit {
			return false, nil
		}
		answered = time.Now()
		return finished, err
	})
}

// operate sends a request about the instance, and waits for the operations that it begins. The status of the
// instance would not show that one has failed.
func (g *guest) operate(ctx context.Context, method, below string, body, answer any) error {
	before, err := g.Native.Operations(ctx, api.OperationFilter{InstanceID: g.id})
	if err != nil {
		return err
	}
	if err := g.Compute.Write(ctx, method, "servers/"+g.id+"/"+below, body, answer); err != nil {
		return err
	}
	return g.awaitOperations(ctx, before)
}

// awaitOperations waits until the instance has operations that are not in before, and these have succeeded.
func (g *guest) awaitOperations(ctx context.Context, before []api.Operation) error {
	return poll(ctx, pauses, func() (bool, error) {
		begun, err := g.Native.Operations(ctx, api.OperationFilter{InstanceID: g.id})
		begun = slices.DeleteFunc(begun, func(o api.Operation) bool {
			return slices.ContainsFunc(before, func(old api.Operation) bool { return old.ID == o.ID })
		})
		for _, o := range begun {
			if !o.Final() {
				return false, nil
			}
			if o.Status != "succeeded" {
				return false, fmt.Errorf("%s %s: %s", o.Kind, o.Status, o.Error)
			}
		}
		return len(begun) > 0, err
	})
}
