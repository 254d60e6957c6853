package hyperv

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/internal/wait"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// retries is how often a call is repeated. The pauses begin with none, and add up to about six seconds.
const retries = 6

// retry repeats f while it fails with an error that again selects.
func retry(ctx context.Context, again func(error) bool, f func() error) error {
	const unit = 100 * time.Millisecond
	for n := 0; ; n++ {
		err := f()
		if err == nil || !again(err) || n == retries {
			return err
		}
		if !wait.Sleep(ctx, unit<<n-unit) {
			return ctx.Err()
		}
	}
}

// isBusy selects the refusals that another job causes.
func isBusy(err error) bool { return errors.Is(err, driver.ErrConflict) }

// isTransient also selects the failures that changes of settings and power have on a host under load. A
// lost answer is not among them, because the call may have had its effect.
func isTransient(err error) bool {
	const outOfMemory = "0x8007000E"
	_, failed := errors.AsType[unexplained](err)
	return isBusy(err) || (failed && !strings.Contains(err.Error(), outOfMemory))
}

// isNoTimeout is for calls that do no harm twice.
func isNoTimeout(err error) bool { return !errors.Is(err, driver.ErrTimeout) }
