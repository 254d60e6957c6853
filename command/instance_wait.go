package command

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"time"

	"github.com/gophercloud/gophercloud/v2"
	"github.com/gophercloud/gophercloud/v2/openstack/compute/v2/servers"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/api/cloud"
)

const (
	// lookAgain is the longest time between two requests for the instance. The event stream may
	// have ended with its server.
	lookAgain = 5 * time.Second
	// lookWithout is the time between two requests without an event stream.
	lookWithout = time.Second
)

// goal is the expected result of a change.
type goal struct {
	doing  string // name in messages: "build"
	status string // of the Compute API, with "|" between several, or "" if the instance is to be gone
}

// wait waits until the instance has reached the goal, and returns it, or nil if it is gone. It
// returns an error if the instance ends in another state.
func (s *session) wait(ctx context.Context, c *connection, compute *gophercloud.ServiceClient, id string,
	g goal) (*servers.Server, error) {
	p := startProgress(s.Err, s.Terminal)
	defer p.Stop()
	p.Say("%s: accepted", g.doing)
	following, cancel := context.WithCancel(ctx)
	defer cancel()
	changes := c.follow(following, id, func(o *api.Operation) { p.Say("%s", describe(g, o)) })
	for {
		// Events only trigger this request: the Compute API decides whether the change is done.
		server, err := servers.Get(ctx, compute, id).Extract()
		if err != nil {
			server = nil
		}
		done, err := g.reached(server, err)
		if ctx.Err() != nil {
			s.notef(
				"\nNo longer waiting; the operation goes on. `kilonova instance status %s` shows its state.",
				id)
			return nil, ctx.Err()
		}
		if err != nil || done {
			p.Finish("%s: %s", g.doing, outcome(server, err))
			return server, c.withCause(ctx, server, err)
		}
		select {
		case <-changes:
		case <-time.After(lookAgain):
		case <-ctx.Done():
		}
	}
}

// lostVolume matches the error of a host about a volume without data.
var lostVolume = regexp.MustCompile("(volume (\\S+) could not be created or was lost); `[^`]*` has the cause")

// withCause adds the cause to the error of a change, where the Compute API does not show it: the error
// of the newest operation, or the message of a volume.
func (c *connection) withCause(ctx context.Context, server *servers.Server, err error) error {
	if err == nil || server == nil {
		return err
	}
	if server.Status != "ERROR" || server.Fault.Message == "" {
		all, _ := c.operationsOf(ctx, server.ID) // err is still of use without them
		var newest api.Operation
		for _, o := range all {
			if o.CreateIndex > newest.CreateIndex {
				newest = o
			}
		}
		if newest.Error != "" {
			err = fmt.Errorf("the instance ended as %s: %s `kilonova operation status %s` shows the steps",
				server.Status, sentence(newest.Error), newest.ID)
		}
	}
	if lost := lostVolume.FindStringSubmatch(err.Error()); lost != nil {
		return c.withVolumeMessage(ctx, lost[2], errors.New(strings.Replace(err.Error(), lost[0], lost[1], 1)))
	}
	return err
}

func outcome(server *servers.Server, err error) string {
	switch {
	case err != nil:
		return "failed"
	case server == nil:
		return "done, gone"
	}
	return "done, " + server.Status
}

func describe(g goal, o *api.Operation) string {
	text := g.doing + ": " + o.Step
	if o.Status == "undoing" {
		text = g.doing + ": undoing " + o.Step
	}
	if o.Attempt > 1 {
		text += fmt.Sprintf(" (attempt %d)", o.Attempt)
	}
	return text
}

// reached reports whether the response for the instance fulfills the goal, or can no longer do so.
func (g goal) reached(server *servers.Server, err error) (done bool, failure error) {
	switch {
	case cloud.IsStatus(err, http.StatusNotFound):
		if g.status == "" {
			return true, nil
		}
		return false, fmt.Errorf("the instance was deleted")
	case err != nil:
		return false, cloud.Explain(err)
	case server.TaskState != "" || server.Status == "BUILD":
		return false, nil
	case isOneOf(server.Status, cmp.Or(g.status, "SOFT_DELETED")):
		return true, nil
	case server.Status == "ERROR" && server.Fault.Message != "":
		return false, fmt.Errorf("%s `kilonova operation list -instance=%s` shows the steps",
			sentence(server.Fault.Message), server.ID)
	case g.status == "" && server.Status != "ERROR":
		return false, nil // a delete that waits for its host does not change the status
	}
	return false, fmt.Errorf("the instance ended as %s; `kilonova operation list -instance=%s` shows the reason",
		server.Status, server.ID)
}

// sentence ends a message with a full stop, so that another one can follow.
func sentence(text string) string { return strings.TrimRight(text, ". ") + "." }

// waitUntil calls check now and after each change of the instance, until it is done or fails.
func (c *connection) waitUntil(ctx context.Context, id string, check func() (done bool, err error)) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	changes := c.follow(ctx, id, func(*api.Operation) {})
	for {
		if done, err := check(); done || err != nil {
			return err
		}
		select {
		case <-changes:
		case <-time.After(lookAgain):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// follow returns a channel that receives after each change of the instance or its operations.
// Without an event stream it receives once per lookWithout. Its goroutine ends with ctx.
func (c *connection) follow(ctx context.Context, id string, operation func(*api.Operation)) <-chan struct{} {
	changes := make(chan struct{}, 1)
	events, err := c.native.Events(ctx, api.EventFilter{Tables: []string{"instances", "operations"},
		AllProjects: c.allProjects})
	go func() {
		if err == nil {
			copyChanges(events, id, operation, changes)
			_ = events.Close()
		}
		tick := time.NewTicker(lookWithout)
		defer tick.Stop()
		for {
			select {
			case <-tick.C:
				signalTo(changes)
			case <-ctx.Done():
				return
			}
		}
	}()
	return changes
}

// copyChanges returns when the stream ends.
func copyChanges(events *api.Events, id string, operation func(*api.Operation), changes chan<- struct{}) {
	for {
		commit, err := events.Next()
		if err != nil {
			return
		}
		for _, e := range commit.Events {
			var entity struct {
				ID         string `json:"id"`
				InstanceID string `json:"instance_id"`
			}
			if json.Unmarshal(e.Entity, &entity) != nil || entity.ID != id && entity.InstanceID != id {
				continue
			}
			var o api.Operation
			if e.Table == "operations" && json.Unmarshal(e.Entity, &o) == nil && !o.Final() {
				operation(&o)
			}
			signalTo(changes)
		}
	}
}

func signalTo(changes chan<- struct{}) {
	select {
	case changes <- struct{}{}:
	default:
	}
}
