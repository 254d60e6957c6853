package local

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/kilonova-cloud/kilonova/client/volume/qsd"
	"github.com/kilonova-cloud/kilonova/internal/wait"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/nbd"
)

// gatewayExport is the engine's export for gateways. That of guests has the id of the volume.
const gatewayExport = "for.gateways"

// noStatusNode fails all questions for holes; see enginePlan.Solid.
const noStatusNode = "no-status"

// enginePlan has everything whose change needs a new engine.
type enginePlan struct {
	// Generation is 0 if the only member is on this host, because no other host has to agree then.
	Generation uint64
	Members    []structs.HostID
	Files      []string // of this host's copy, if it is a member
	Guests     bool     // this host has some
	// Gateways are ids of endpoints. The engine changes with them, so that no write of an old
	// gateway is still on its way when the next one begins.
	Gateways  []string
	WriteRate int64
	Filling   bool `json:",omitempty"` // see volumes.Layout
	// Solid says that the engine reports no holes. QEMU's server asks for them before each read, and a quorum asks
	// all its members.
	Solid bool `json:",omitempty"`
}

type engineRecord struct {
	ID   string
	Plan enginePlan
	// Unsettled says that the members may differ until a guest has repeated its open writes.
	Unsettled bool
	// Bitmap says that the engine has noted all its writes.
	Bitmap bool `json:",omitempty"`
}

func (v *vol) plan(l *volumes.Layout) enginePlan {
	r := v.run.get()
	p := enginePlan{Members: v.members(l), Guests: r.Use != "", WriteRate: v.writeRate.Load(), Filling: l.Filling}
	if slices.Contains(p.Members, v.host) {
		p.Files = v.paths()
	}
	if !slices.Equal(p.Members, []structs.HostID{v.host}) {
		p.Generation = l.Generation
	}
	p.Solid = len(p.Members) > 1 && p.Files != nil && r.Use == useGuest && v.wantHoles.Load() == 0
	for _, host := range slices.Sorted(maps.Keys(r.Gateways)) {
		p.Gateways = append(p.Gateways, r.Gateways[host].id())
	}
	return p
}

// memberNode names the node and the export of the member with an index.
func memberNode(i int) string { return "member." + strconv.Itoa(i) }

// ensureEngine runs the engine that the layout and the users need.
func (v *vol) ensureEngine(ctx context.Context, l *volumes.Layout) error {
	if failed := v.writeErrors(l); len(failed) > 0 {
		return v.drop(ctx, l, failed)
	}
	if old := v.run.get().Engine; old != nil && v.listens(engineDaemon) && reflect.DeepEqual(old.Plan, v.plan(l)) {
		return nil
	}
	return v.replaceEngine(ctx, l)
}

func (v *vol) replaceEngine(ctx context.Context, l *volumes.Layout) error {
	// The old daemon serves until all members are known to answer.
	statuses, _, err := v.survey(ctx, l)
	if err != nil {
		return err
	}
	if _, err := v.stopEngine(ctx, l); err != nil {
		return err
	}
	if err := v.stopForwarder(); err != nil {
		return err
	}
	members, unsettled := v.members(l), v.mayDiffer(statuses)
	if err := v.updateRun(func(r *runState) { r.Opened, r.Settled = members, !unsettled }); err != nil {
		return err
	}
	opened, err := v.askMembers(ctx, l, request{Op: opOpen, Shared: len(members) > 1})
	if err != nil {
		return err
	}
	err = v.withLock(ctx, func() error { return v.startEngine(ctx, v.plan(l), opened, unsettled) })
	for i, host := range members {
		// QEMU quotes the argument at which it has failed.
		if err != nil && strings.Contains(err.Error(), `"node-name":"`+memberNode(i)+`"`) &&
			!strings.Contains(err.Error(), `"driver":"quorum"`) {
			return v.drop(ctx, l, failures{host: err})
		}
	}
	return err
}

// startEngine needs the lock files.
func (v *vol) startEngine(ctx context.Context, p enginePlan, opened []*response, unsettled bool) error {
	if slices.Contains(p.Members, v.host) && p.Files == nil {
		return v.noData()
	}
	v.stopMerge()
	if err := v.holdSocket(); err != nil {
		return err
	}
	if p.Files != nil {
		if err := v.syncTop(); err != nil {
			return err
		}
	}
	guests := accessTo(p.Files)
	err := v.updateRun(func(r *runState) {
		r.Engine = &engineRecord{ID: randomName(), Plan: p, Unsettled: unsettled}
		r.Settled, r.Served, r.Listening = false, true, true
		r.Unflushed = p.Guests && guests != durable
	})
	if err != nil {
		return err
	}
	c := v.command(engineDaemon)
	root := v.addEngineNodes(c, p, opened)
	c.serve(nil)
	c.export(gatewayExport, root, durable)
	if p.Guests {
		c.export(string(v.id), root, guests)
	}
	for i := range p.Members {
		c.export(memberNode(i), memberNode(i), readOnly)
	}
	v.log.Debug("starting the engine", "generation", v.generation(), "copies", p.Members)
	return v.startNoting(ctx, p, func() error { return v.start(ctx, c, v.takeListener()) })
}

// addEngineNodes returns the name of the top node.
func (v *vol) addEngineNodes(c *command, p enginePlan, opened []*response) string {
	size := opened[0].Size
	for _, o := range opened {
		size = min(size, o.Size)
	}
	var children []string
	for i, host := range p.Members {
		n := v.store.chain(p.Files)
		if host != v.host {
			n = c.remote(opened[i].Endpoint)
		}
		if opened[i].Size > size { // an interrupted Grow has reached only this copy
			n = node{"driver": "raw", "size": size, "file": n}
		}
		if p.Filling {
			n["detect-zeroes"] = "unmap"
		}
		c.blockdev(memberNode(i), n)
		children = append(children, memberNode(i))
	}
	root := children[0]
	if len(children) > 1 {
		root = "quorum"
		c.blockdev(root, node{"driver": "quorum", "children": children, "vote-threshold": len(children),
			"read-pattern": "fifo"})
	}
	if p.Solid { // a quorum answers "data" when its child cannot tell
		rule := node{"event": "none", "iotype": "block-status", "errno": int(syscall.EOPNOTSUPP), "immediately": true}
		c.blockdev(noStatusNode, node{"driver": "blkdebug", "image": root, "inject-error": []node{rule}})
		root = "solid"
		c.blockdev(root, node{"driver": "quorum", "children": []string{noStatusNode}, "vote-threshold": 1,
			"read-pattern": "fifo"})
	}
	if p.WriteRate > 0 {
		// However small a write is, it can add a whole cluster to the top layer.
		c.add("object", node{"qom-type": "throttle-group", "id": "rebuild",
			"limits": node{"bps-write": p.WriteRate, "iops-write": max(p.WriteRate/clusterSize, 1)}})
		c.blockdev("throttle", node{"driver": "throttle", "throttle-group": "rebuild", "file": root})
		root = "throttle"
	}
	return root
}

// stopEngine ends the engine and reports whether all its writes were complete. Guests that stay wait
// for the next daemon.
func (v *vol) stopEngine(ctx context.Context, l *volumes.Layout) (drained bool, err error) {
	r := v.run.get()
	harvest := v.prepareHarvest(ctx, r.Engine)
	if r.Engine != nil {
		if err := v.holdSocket(); err != nil {
			harvest(false)
			return false, err
		}
	}
	drained = r.Engine == nil
	if r.Engine == nil || !v.daemon(engineDaemon).Running() {
		harvest(false)
	} else {
		var settled bool
		drained, settled = v.drain(ctx, l, r.Engine)
		harvest(drained)
		if err := v.updateRun(func(r *runState) { r.Settled = settled }); err != nil {
			return false, err
		}
		// The next engine's host asks for the state of this copy as soon as the daemon is gone.
		if settled && l.Engine != v.host && v.state.get().OpenBy == v.host {
			_ = v.settle() // failing costs a rebuild at worst
		}
	}
	if err := v.kill(engineDaemon); err != nil {
		return false, err
	}
	return drained, v.updateRun(func(r *runState) { r.Engine = nil })
}

// drain disconnects the engine's clients and waits for their requests. It reports whether these
// have ended, and whether the members are equal.
func (v *vol) drain(ctx context.Context, l *volumes.Layout, e *engineRecord) (drained, settled bool) {
	timeout := v.store.cfg.CopyTimeout / 2
	if members := v.members(l); l.Engine != v.host ||
		slices.ContainsFunc(e.Plan.Members, func(h structs.HostID) bool { return !slices.Contains(members, h) }) {
		timeout /= 10 // a member is probably gone, and then requests never end
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), timeout)
	defer cancel()
	if err := v.closeExports(ctx); err != nil {
		v.log.Debug("ending the engine with open requests", "error", err)
		return false, false
	}
	// A guest repeats its open writes as soon as it reconnects, so any write shows that it has.
	repeated := !e.Unsettled
	if !repeated {
		repeated, _ = v.engineHasWritten(ctx)
	}
	return true, repeated && len(v.reportedErrors(e)) == 0
}

func (v *vol) engineHasWritten(ctx context.Context) (bool, error) {
	type stats struct {
		Stats struct {
			Written int64 `json:"wr_highest_offset"`
		}
	}
	var nodes []stats
	err := v.daemon(engineDaemon).Call(ctx, "query-blockstats", node{"query-nodes": true}, &nodes)
	return slices.ContainsFunc(nodes, func(n stats) bool { return n.Stats.Written > 0 }), err
}

// closeExports removes the engine's writable exports, and waits until their requests have ended. The
// command nbd-server-stop would also wait for a client in its handshake, which it keeps from ending.
func (v *vol) closeExports(ctx context.Context) error {
	d, writable := v.daemon(engineDaemon), []string{exportID(gatewayExport), exportID(string(v.id))}
	for {
		var exports []struct {
			ID      string
			Closing bool `json:"shutting-down"`
		}
		if err := d.Call(ctx, "query-block-exports", nil, &exports); err != nil {
			return err
		}
		remain := false
		for _, e := range exports {
			if !slices.Contains(writable, e.ID) {
				continue
			}
			if remain = true; !e.Closing {
				if err := d.Call(ctx, "block-export-del", node{"id": e.ID, "mode": "hard"}, nil); err != nil {
					return err
				}
			}
		}
		if !remain {
			return nil
		}
		if !wait.Sleep(ctx, 2*time.Millisecond) {
			return ctx.Err()
		}
	}
}

// quorumFailure is a request that has failed on a child of a quorum.
type quorumFailure struct {
	Node        string `json:"node-name"`
	Type, Error string
}

// failureIn returns the zero value for another event.
func failureIn(event qsd.Event) (f quorumFailure) {
	if event.Name == "QUORUM_REPORT_BAD" {
		_ = json.Unmarshal(event.Data, &f)
	}
	return f
}

// dropNoise bounds the events of a solid engine, which reports noStatusNode once a second.
func (v *vol) dropNoise() error {
	if e := v.run.get().Engine; e == nil || !e.Plan.Solid {
		return nil
	}
	return v.daemon(engineDaemon).DropEvents(func(event qsd.Event) bool {
		node := failureIn(event).Node
		return node != "" && node != noStatusNode
	})
}

// reportedErrors returns the members on which a request of the engine has failed.
func (v *vol) reportedErrors(e *engineRecord) failures {
	failed := failures{}
	for _, event := range v.daemon(engineDaemon).Events() {
		report := failureIn(event)
		for i, host := range e.Plan.Members {
			if report.Node == memberNode(i) {
				failed[host] = fmt.Errorf("a %s has failed: %s", report.Type, report.Error)
			}
		}
	}
	return failed
}

// writeErrors returns the present members that have failed a request, except for one to continue with.
func (v *vol) writeErrors(l *volumes.Layout) failures {
	e, members := v.run.get().Engine, v.members(l)
	if e == nil || len(members) < 2 {
		return nil
	}
	failed := v.reportedErrors(e)
	if err := v.checkLowSpace(); err != nil {
		failed[v.host] = err
	}
	maps.DeleteFunc(failed, func(h structs.HostID, _ error) bool { return !slices.Contains(members, h) })
	if len(failed) == len(members) {
		delete(failed, members[0])
	}
	return failed
}

// probeMembers reads from each member through the engine. It does not need the front.
func (v *vol) probeMembers(ctx context.Context, e *engineRecord) failures {
	probing, cancel := context.WithTimeout(ctx, v.store.cfg.CopyTimeout)
	defer cancel()
	return forEach(e.Plan.Members, func(i int, _ structs.HostID) error {
		err := v.probe(probing, memberNode(i))
		switch {
		case errors.Is(probing.Err(), context.DeadlineExceeded) && err != nil:
			return fmt.Errorf("it has not answered for %s", v.store.cfg.CopyTimeout)
		case errors.As(err, new(nbd.Errno)):
			return err
		}
		return nil // a lost connection is the end of the engine, not of a member
	})
}

// repairEngine acts on the failed probes of an engine, unless that has been replaced since.
func (v *vol) repairEngine(ctx context.Context, l *volumes.Layout, e *engineRecord, failed failures) error {
	switch now := v.run.get().Engine; {
	case now == nil || now.ID != e.ID || l.Generation != e.Plan.Generation:
		return v.converge(ctx, l)
	case len(failed) == len(e.Plan.Members): // the engine hangs, or its replicas have lost their keys
		return v.replaceEngine(ctx, l)
	}
	return v.drop(ctx, l, failed)
}

// probe reads and flushes an export on the guests' socket. The flush waits for a disk that hangs even
// if the read needs no disk.
func (v *vol) probe(ctx context.Context, export string) error {
	conn, err := nbd.Dial(ctx, v.socket(), export)
	if err != nil {
		return err
	}
	defer conn.Close()
	if err := conn.Read(make([]byte, 4096), 0); err != nil {
		return err
	}
	return conn.Flush()
}

// paused calls f while the engine is stopped and has completed its writes.
func (v *vol) paused(ctx context.Context, l *volumes.Layout, f func() error) error {
	if v.run.get().Loan != nil {
		if err := v.takeBack(ctx, l); err != nil {
			return err
		}
	}
	if _, _, err := v.survey(ctx, l); err != nil {
		return err
	}
	defer v.frontWorker.wake() // restarts the engine after a failure
	drained, err := v.stopEngine(ctx, l)
	if err != nil {
		return err
	}
	if !drained && len(v.members(l)) > 1 {
		return structs.Errorf(structs.KindUnavailable, "volume %s has writes that not all copies have", v.id)
	}
	if err := f(); err != nil {
		return err
	}
	return v.converge(ctx, l)
}
