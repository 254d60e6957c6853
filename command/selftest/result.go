package selftest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/gophercloud/gophercloud/v2"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/internal/userinfo"
)

// The values of Result.Status.
const (
	Passed  = "passed"
	Failed  = "failed"
	Skipped = "skipped"
)

// Result is the end of one step on one host.
type Result struct {
	Host    string  `json:"host"`
	Step    string  `json:"step"`
	Status  string  `json:"status"`
	Seconds float64 `json:"seconds"`
	Text    string  `json:"text"` // what the step has seen, or why it was skipped
	Cause   string  `json:"cause,omitempty"`
	Cure    string  `json:"cure,omitempty"`
}

// NewResult returns the result of a step that has returned text and err.
func NewResult(host, step string, took time.Duration, text string, err error) Result {
	r := Result{Host: host, Step: step, Status: Passed, Seconds: float64(took.Milliseconds()) / 1000, Text: text}
	if err == nil {
		return r
	}
	r.Status, r.Text = Failed, userinfo.Hide(err.Error())
	if errors.As(err, new(skip)) {
		r.Status = Skipped
	}
	if f, ok := errors.AsType[*failure](err); ok {
		r.Cause, r.Cure = userinfo.Hide(f.cause), userinfo.Hide(f.cure)
	}
	return r
}

// skip is the reason why a step cannot run.
type skip string

func (s skip) Error() string { return string(s) }

// failure is an error with its likely cause and the cure.
type failure struct{ text, cause, cure string }

func (f *failure) Error() string { return f.text }

// blame takes the cause from a related check that the host fails, because the host knows it better than a guest.
func (f *failure) blame(h *api.Host, related func(api.FailedCheck) bool) *failure {
	i := slices.IndexFunc(h.FailedChecks, related)
	if i < 0 {
		return f
	}
	check := h.FailedChecks[i]
	f.cause = fmt.Sprintf("%s fails its check %s: %s", h.Name, check.Name, check.Text)
	if check.Cure != "" {
		f.cure = fmt.Sprintf("run as root on %s:\n%s", h.Name, check.Cure)
	}
	return f
}

func blocks(abilities ...string) func(api.FailedCheck) bool {
	return func(c api.FailedCheck) bool { return slices.Contains(abilities, c.Blocks) }
}

// explain gives the error of a step a cause and a cure, unless it has them.
func (g *guest) explain(ctx context.Context, s step, err error, timedOut bool) error {
	if err == nil || errors.As(err, new(skip)) || errors.As(err, new(*failure)) {
		return err
	}
	f := &failure{text: err.Error(), cause: s.cause, cure: strings.ReplaceAll(s.cure, "HOST", g.home.Name)}
	undeclared := s.name == stepConsole // no driver declares the console log
	switch {
	case undeclared && gophercloud.ResponseCodeIs(err, http.StatusNotImplemented):
		return skip(f.text)
	case strings.Contains(f.text, "ImagePropertiesFilter"):
		f.cause = "the image is for another kind of host"
		f.cure = "test this host with -host " + g.home.Name + ", and an -image for it"
		return f
	case gophercloud.ResponseCodeIs(err, http.StatusUnauthorized), api.IsStatus(err, http.StatusUnauthorized),
		errors.As(err, new(*gophercloud.ErrUnableToReauthenticate)):
		f.cause = "the token has expired, or another run has taken this one for killed"
		f.cure = "run the test again"
		return f
	case gophercloud.ResponseCodeIs(err, http.StatusForbidden),
		gophercloud.ResponseCodeIs(err, http.StatusRequestEntityTooLarge):
		f.cause = "a policy or a quota refuses the request"
		f.cure = "raise that default quota, or let the role admin make the request; see `kilonova policy list`"
		return f
	case timedOut:
		f.text = fmt.Sprintf("not done after %s", g.Timeout)
		f.cure += "; give a slow host a longer -timeout"
	case errors.Is(err, context.DeadlineExceeded) && !isOutage(err): // of one request, or of the preparation
		f.cause = "the API is slow"
		f.cure = "read the logs of the servers, or choose a longer -timeout"
	case isOutage(err):
		f.cause = "a server or agent does not answer, or the cluster has no leader"
		f.cure = "see `kilonova operator raft list-peers`, and run the test again"
	}
	h := g.current(ctx, g.home)
	for _, h := range []*api.Host{h, g.current(ctx, g.peer.home)} {
		if h.Status != "up" || !h.DriverHealthy {
			f.cause = fmt.Sprintf("%s has failed during the test: %s", h.Name, cmp.Or(h.UnschedulableWhy, h.Status))
			f.cure = fmt.Sprintf("see `kilonova host status %s`, and the log of its agent", h.Name)
			return f
		}
	}
	return f.blame(h, blocks(s.abilities...))
}

// current reads a host again, or returns it as it is.
func (t *Test) current(ctx context.Context, h *api.Host) *api.Host {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	read, err := t.Native.Host(ctx, h.ID)
	if err != nil {
		return h
	}
	return &read
}
