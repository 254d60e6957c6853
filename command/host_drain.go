package command

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"

	"github.com/gophercloud/gophercloud/v2"

	"github.com/kilonova-cloud/kilonova/api"
)

func init() {
	register(func() *definition {
		c := &hostDrain{}
		return &definition{
			name: "host drain", usage: "[options] ID|NAME", synopsis: "Disable a host and move its instances away",
			agent: true, output: true, min: 1, max: 1, flags: c.flags, run: c.run,
			prose: "Disables a host and moves its instances to other hosts, one after the other. Running guests " +
				"move live. If that is not possible, they are shut down, moved and started again, unless " +
				"-no-restart is given. The command confirms all cold migrations from the host, but no resizes. " +
				"It lists the instances that stay with the reason, and exits with 0 only if the host is empty. " +
				"After an interrupt the present move goes on; run the command again to continue. For " +
				"administrators.",
		}
	})
}

// hostDrain keeps no state between runs: it derives each action from the cluster's records.
type hostDrain struct {
	*hostSession
	reason    string
	noRestart bool
}

// drainResult is the result for one instance.
type drainResult struct {
	ID    string `json:"id"`
	Name  string `json:"name"`
	Host  string `json:"host"`  // afterwards
	Moved string `json:"moved"` // live, cold, or "" if this command did not move it
	Error string `json:"error"` // why it still uses the drained host
}

func (c *hostDrain) flags(set *flag.FlagSet) {
	set.StringVar(&c.reason, "reason", "", reasonUsage)
	set.BoolVar(&c.noRestart, "no-restart", false, "Leave running guests on the host if they cannot move live")
}

func (c *hostDrain) run(ctx context.Context, s *session, args []string) (err error) {
	if c.hostSession, err = s.openHost(ctx, args[0]); err != nil {
		return err
	}
	if c.host.Status == "down" || c.host.ForcedDown {
		return fmt.Errorf("host %s is down, so its guests cannot move; `kilonova instance evacuate` rebuilds them "+
			"on other hosts", c.host.Name)
	}
	if err := c.setStatus(ctx, "disabled", cmp.Or(c.reason, c.host.DisabledReason, "drained")); err != nil {
		return err
	}
	ids, err := c.occupants(ctx)
	if err != nil {
		return err
	}
	results := make([]drainResult, len(ids))
	for i, id := range ids {
		results[i].ID = id
		if err := c.drain(ctx, &results[i]); err != nil {
			results[i].Error = friendly(err).Error()
		}
		if ctx.Err() != nil {
			s.notef("\nThe host stays disabled. `kilonova host drain %s` continues.", c.host.Name)
			return ctx.Err()
		}
	}
	if err := s.print(results, func(w io.Writer) { table(w, drainRows(results)) }); err != nil {
		return err
	}
	return c.verify(ctx, results)
}

func drainRows(results []drainResult) [][]string {
	rows := [][]string{{"ID", "Name", "Host", "Moved", "Error"}}
	for _, r := range results {
		rows = append(rows, []string{r.ID, r.Name, r.Host, r.Moved, r.Error})
	}
	return rows
}

// verify reads the host again, because others may have changed it or its instances meanwhile.
func (c *hostDrain) verify(ctx context.Context, results []drainResult) error {
	host, err := c.connection.native.Host(ctx, c.host.ID)
	switch {
	case err != nil:
		return err
	case host.Instances > 0:
		return fmt.Errorf("host %s still has %s", host.Name, count(int(host.Instances), "instance"))
	case !host.Disabled:
		return fmt.Errorf("host %s was enabled during the drain", host.Name)
	case slices.ContainsFunc(results, func(r drainResult) bool { return r.Error != "" }):
		return fmt.Errorf("host %s is empty, but not every move succeeded", host.Name)
	}
	c.notef("Host %[1]s is empty. `kilonova host enable %[1]s` lets it take instances again.", host.Name)
	return nil
}

// endedStatuses are the statuses of migrations that use none of their hosts any more.
var endedStatuses = []string{"confirmed", "reverted", "completed", "done", "error", "failed", "cancelled"}

// occupants returns the ids of the instances that are on the host, or on their way from or to it. It
// reads the migrations first, so that an instance that arrives in between is in one of the lists.
func (c *hostDrain) occupants(ctx context.Context) (ids []string, err error) {
	moves, err := listMigrations(ctx, c.compute, url.Values{"host": {c.host.Name}})
	if err != nil {
		return nil, err
	}
	for _, m := range moves {
		if !slices.Contains(endedStatuses, m.Status) && !slices.Contains(ids, m.InstanceID) {
			ids = append(ids, m.InstanceID)
		}
	}
	here, err := c.connection.native.Instances(ctx, api.InstanceFilter{Host: c.host.ID, AllProjects: true})
	for _, ins := range here {
		if !slices.Contains(ids, ins.ID) {
			ids = append(ids, ins.ID)
		}
	}
	return ids, err
}

// drain frees the host of one instance.
func (c *hostDrain) drain(ctx context.Context, r *drainResult) error {
	ins, err := c.waitIdle(ctx, r)
	if err != nil || ins.VMState == "deleted" {
		return err
	}
	switch {
	case ins.VMState == "resized":
		return c.confirm(ctx, r)
	case ins.HostID != c.host.ID:
		return nil
	case ins.VMState == "stopped":
		return c.moveCold(ctx, r)
	case ins.VMState != "active" && ins.VMState != "paused":
		return fmt.Errorf("an instance in the state %s cannot move (want active, paused or stopped)", ins.VMState)
	}
	err = c.perform(ctx, r, (&instanceMigrate{live: true}).move())
	if err == nil {
		r.Moved = "live"
		return nil
	}
	if c.noRestart || ins.VMState == "paused" || !c.liveImpossible(ctx, r.ID, err) {
		return err
	}
	c.notef("%s: %v", r.Name, friendly(err))
	return c.moveCold(ctx, r)
}

// liveImpossible reports whether the driver, the scheduler or the hosts' checks have refused a live
// migration. One that broke off or was aborted is no reason to restart the guest.
func (c *hostDrain) liveImpossible(ctx context.Context, id string, failure error) bool {
	if !errors.Is(failure, errMoveFailed) {
		return gophercloud.ResponseCodeIs(failure, http.StatusNotImplemented)
	}
	m, err := c.lastMigration(ctx, id)
	return err == nil && m.Status == "error"
}

func (c *hostDrain) moveCold(ctx context.Context, r *drainResult) error {
	if err := c.perform(ctx, r, (&instanceMigrate{}).move()); err != nil {
		return err
	}
	return c.confirm(ctx, r)
}

// confirm confirms a cold migration from the host. The decision about a resize is left to its owner.
func (c *hostDrain) confirm(ctx context.Context, r *drainResult) error {
	m, err := c.lastMigration(ctx, r.ID)
	if err != nil {
		return err
	}
	if m.Type != "migration" || m.Source != c.host.Name {
		return fmt.Errorf("its %s waits for `kilonova instance resize -confirm` or -revert", m.Type)
	}
	r.Moved = "cold"
	return c.perform(ctx, r, confirmation)
}

func (c *hostDrain) lastMigration(ctx context.Context, id string) (*migrationView, error) {
	moves, err := listMigrations(ctx, c.compute, url.Values{"instance_uuid": {id}})
	if err != nil {
		return nil, err
	}
	if len(moves) == 0 {
		return nil, errors.New("the instance has no migration")
	}
	last := slices.MaxFunc(moves, func(a, b migrationView) int { return cmp.Compare(a.ID, b.ID) })
	return &last, nil
}

// errMoveFailed marks the error of an operation that was accepted.
var errMoveFailed = errors.New("failed")

// perform requests an operation and waits for its end.
func (c *hostDrain) perform(ctx context.Context, r *drainResult, m move) error {
	if err := m.ask(ctx, c.compute, r.ID); err != nil {
		return err
	}
	c.notef("%s: %s accepted", r.Name, m.doing)
	if _, err := c.waitIdle(ctx, r); err != nil {
		return err
	}
	all, err := c.connection.native.Operations(ctx, api.OperationFilter{InstanceID: r.ID, AllProjects: true})
	if err != nil {
		return err
	}
	var last api.Operation // by log index, because the servers' clocks may differ
	for _, o := range all {
		if o.Kind == m.kind && o.CreateIndex > last.CreateIndex {
			last = o
		}
	}
	if last.Status != "succeeded" {
		return fmt.Errorf("the %s %w: %s", m.doing, errMoveFailed, last.Error)
	}
	return nil
}

// waitIdle waits until no operation runs on the instance, and records its name and host in r.
func (c *hostDrain) waitIdle(ctx context.Context, r *drainResult) (ins api.Instance, err error) {
	noted := ""
	err = c.connection.waitUntil(ctx, r.ID, func() (done bool, err error) {
		if ins, err = c.connection.native.Instance(ctx, r.ID); err != nil {
			return false, err
		}
		r.Name, r.Host = ins.Name, pick(ins.VMState == "deleted", "", ins.Host)
		if o := ins.Operation; o != nil && o.ID != noted {
			noted = o.ID
			c.notef("%s: waiting for operation %s (%s)", r.Name, shortID(o.ID), o.Kind)
		}
		return ins.OperationID == "", nil
	})
	return ins, err
}
