package problem

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/blob/objectstore"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/federation"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

const (
	// leaderWait is how long List waits for a leader before it answers from this server's own state.
	leaderWait = 3 * time.Second
	// reuseFor is how long a list answers further requests while the state is the same.
	reuseFor = time.Second
	// A list that takes longer than costlyList, as in a large outage, serves for ten times as long as it took, even if
	// the state changes. Open overviews would otherwise occupy a processor.
	costlyList = 200 * time.Millisecond
)

// check finds problems in a state.
type check func(rd state.Reader, now structs.Time) []problem

var checks = []check{ofHosts, ofOrphans, ofDrains, ofRebalancer, ofInstances, ofVolumes, ofBackups, ofSlots,
	ofMisdated, ofTakeOver, ofUnknownData, ofDeployments, ofRollouts, ofRuns, ofDiskLosses, ofCoverDisks,
	ofKeptVolumes}

// Options have what a Finder needs beside the core. Each may be nil.
type Options struct {
	LostObjects func(context.Context) ([]objectstore.LostObject, error)
	Regions     func(context.Context) []federation.Status
	Logger      hclog.Logger
}

// Finder computes the list on one server. It is safe for concurrent use.
type Finder struct {
	core  nomadlike.Core
	opts  Options
	scans []*scan

	mu sync.Mutex // also guards the results of the scans
	// last is the newest list, which is constant. It is that of the state at index, and serves until expires.
	last      []problem
	index     uint64
	expires   time.Time
	notBefore time.Time // of the next list, after a costly one
}

// New returns a Finder. Its list has the problem not-checked for each scan until Run has completed that.
func New(core nomadlike.Core, o Options) *Finder {
	o.Logger = cmp.Or(o.Logger, hclog.NewNullLogger())
	f := &Finder{core: core, opts: o}
	f.addScan(scan{name: "servers", find: f.ofServers})
	f.addScan(scan{name: "volume stores", find: f.scanOf(ofStores)})
	f.addScan(scan{name: "stopped instances", find: f.scanOf(ofCrashes), ofProjects: true})
	f.addScan(scan{name: "paused instances", find: f.scanOf(ofPauses), ofProjects: true})
	f.addScan(scan{name: "disks of hosts", find: f.scanOf(ofHostDisks)})
	f.addScan(scan{name: "volumes", find: f.scanOf(ofVolumeErrors), ofProjects: true})
	f.addScan(scan{name: "load balancers", find: f.scanOf(ofBalancers), ofProjects: true})
	f.addScan(scan{name: "backup policies", find: f.scanOf(ofPolicies), ofProjects: true})
	if o.LostObjects != nil {
		f.addScan(scan{name: "objects", find: f.ofObjects, ofProjects: true})
	}
	if o.Regions != nil {
		f.addScan(scan{name: "regions", find: f.ofRegions})
	}
	return f
}

// Query selects problems. The caller has authorized it.
type Query struct {
	// Cloud selects all problems. Otherwise the list has those of Project.
	Cloud   bool
	Project structs.ProjectID
	// Own is the project of the caller's token. The commands for problems of other projects name those.
	Own structs.ProjectID
}

// List returns the present problems. Without a leader, the list of the cloud says so, and that of a project is an
// error: it could be empty only because it is old.
func (f *Finder) List(ctx context.Context, q Query) (*api.ProblemList, error) {
	ctx, cancel := context.WithTimeout(ctx, leaderWait)
	defer cancel()
	var selected []problem
	rd, err := f.core.Read(ctx)
	if err != nil && !q.Cloud {
		return nil, structs.Errorf(structs.KindUnavailable, "cannot look for problems, because no leader answers")
	}
	if err != nil {
		rd = f.core.Stale()
	}
	for _, p := range f.current(rd) {
		if q.Cloud || (p.project == q.Project && p.project != "") {
			selected = append(selected, p)
		} else if p.toProjects != "" {
			p.what, p.next = p.toProjects, command("status")
			selected = append(selected, p)
		}
	}
	if err != nil {
		selected = sorted(append(selected, noLeader(now()))) // the scan may have yet to notice it
	}
	shown, counts := limited(selected)
	list := &api.ProblemList{Problems: []api.CloudProblem{}, Counts: counts}
	for _, p := range shown {
		v := p.view(q.Own)
		if project := identities.GetProject(rd, p.project); project != nil {
			v.ProjectName = project.Name
		}
		list.Problems = append(list.Problems, v)
	}
	return list, nil
}

// current returns the list for a state that is at least as new as rd, unless that is costly. Callers that wait for
// each other share one.
func (f *Finder) current(rd state.Reader) []problem {
	f.mu.Lock()
	defer f.mu.Unlock()
	began := time.Now()
	fresh := f.index >= rd.Index() && began.Before(f.expires)
	if fresh || began.Before(f.notBefore) {
		return f.last
	}
	f.compute(f.core.Stale())
	if took := time.Since(began); took > costlyList {
		f.notBefore = began.Add(10 * took)
	}
	return f.last
}

// compute replaces the last list. The caller holds mu.
func (f *Finder) compute(rd state.Reader) {
	var all []problem
	at := now()
	for _, find := range checks {
		all = append(all, find(rd, at)...)
	}
	for _, s := range f.scans {
		all = append(all, s.problems()...)
	}
	all = sorted(all)
	for i := range all {
		seen := at
		if before, found := slices.BinarySearchFunc(f.last, all[i], compare); found {
			seen = f.last[before].since
		}
		all[i].since = cmp.Or(all[i].since, seen)
	}
	f.last, f.index = all, rd.Index()
	f.expires = time.Now().Add(reuseFor)
}

func now() structs.Time { return structs.TimeOf(time.Now()) }
