package volume

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/kilonova-cloud/kilonova/client/backup"
	"github.com/kilonova-cloud/kilonova/internal/wait"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// Config configures an Agent.
type Config struct {
	HostID structs.HostID
	// Image returns an image as a file in one of the formats, which stays until release is called.
	Image func(ctx context.Context, img *images.Image, formats []string) (file *driver.Image, release func(),
		err error)
	// Upload uploads the file at path as the data of an image. virtualSize is in bytes.
	Upload func(ctx context.Context, image structs.ImageID, format, path string, virtualSize int64) error
	// Scratch is the directory for such files.
	Scratch string
	// Backups moves the data of volumes to and from backup targets.
	Backups *backup.Mover
	Logger  hclog.Logger
}

// Agent does what the assignments of one host ask for. A volume has a goroutine for each store
// in which it has work.
type Agent struct {
	cfg     Config
	stores  map[string]namedStore // constant after the first Apply
	copying chan struct{}         // one element for each job that copies data
	report  chan struct{}         // capacity 1; outcomes is not empty
	ctx     context.Context
	cancel  context.CancelFunc
	wg      sync.WaitGroup
	facts   atomic.Pointer[[]volumes.StoreFacts] // the last result of Facts

	mu       sync.Mutex
	volumes  map[structs.VolumeID][]*entry // several during and after a move between stores
	changed  chan struct{}                 // closed and replaced by Apply
	outcomes []volumes.Outcome
}

type namedStore struct {
	Store
	copies int
}

// entry is the state of one volume in one store. Agent.mu guards its fields, except for the last ones.
type entry struct {
	store      string // constant
	assignment *volumes.Assignment
	dirty      bool               // the assignment is newer than the last pass
	working    bool               // the goroutine runs
	job        uint64             // number of the running job, or 0
	cancel     context.CancelFunc // of the running job
	last       volumes.Outcome    // of the last job or removal; it is sent again to a new stream
	finished   bool               // last is set

	held uint64 // number of the last job of runHold; only the goroutine uses it

	// connection is held during Connect, Disconnect and Delete. It guards the fields below.
	connection sync.Mutex
	idle       bool // the store is known to have no connection of the volume
	hasCopy    bool // a guest has used the volume while this host had a copy
}

// maxCopying limits the jobs that copy data at once.
const maxCopying = 4

// New returns an agent without stores.
func New(cfg Config) *Agent {
	a := &Agent{cfg: cfg, stores: map[string]namedStore{}, copying: make(chan struct{}, maxCopying),
		report: make(chan struct{}, 1), volumes: map[structs.VolumeID][]*entry{}, changed: make(chan struct{})}
	a.ctx, a.cancel = context.WithCancel(context.Background())
	return a
}

// AddStore adds a store, whose volumes have the given number of copies unless their type says
// otherwise. It must be called before any other method.
func (a *Agent) AddStore(name string, s Store, copies int) { a.stores[name] = namedStore{s, copies} }

// HasStores reports whether the host has a store.
func (a *Agent) HasStores() bool { return len(a.stores) > 0 }

// Replicator returns the store with a name if it talks to other hosts, or nil.
func (a *Agent) Replicator(name string) Replicator {
	r, _ := a.stores[name].Store.(Replicator)
	return r
}

// Facts asks the stores what they can do and how full they are. That takes long while a shared store
// does not answer.
func (a *Agent) Facts(ctx context.Context) []volumes.StoreFacts {
	facts := make([]volumes.StoreFacts, len(a.stores))
	var wg sync.WaitGroup
	for i, name := range slices.Sorted(maps.Keys(a.stores)) {
		wg.Go(func() {
			facts[i] = volumes.StoreFacts{Name: name, Copies: a.stores[name].copies}
			info, err := a.stores[name].Info(ctx)
			if err != nil { // one slow answer must not take the store out of use
				info, err = a.stores[name].Info(ctx)
			}
			if err != nil {
				facts[i].Problem = err.Error()
			} else {
				facts[i].StoreInfo = *info
			}
		})
	}
	if wg.Wait(); ctx.Err() == nil {
		a.logChanges(a.facts.Swap(&facts), facts)
	}
	return facts
}

// logChanges logs the stores that have got a problem or lost it. before is nil at the start.
func (a *Agent) logChanges(before *[]volumes.StoreFacts, after []volumes.StoreFacts) {
	for i, f := range after {
		had := before != nil && (*before)[i].Problem != ""
		switch {
		case f.Problem != "" && !had:
			a.cfg.Logger.Warn("volume store is not usable", "store", f.Name, "error", f.Problem)
		case f.Problem == "" && had:
			a.cfg.Logger.Info("volume store is usable again", "store", f.Name)
		}
	}
}

// firstFacts limits how long the first registration of a host waits for its stores.
const firstFacts = 10 * time.Second

// RecentFacts returns the last result of Facts, so that a store that hangs does not cost the host its
// lease. The caller must not change it.
func (a *Agent) RecentFacts(ctx context.Context) []volumes.StoreFacts {
	if facts := a.facts.Load(); facts != nil {
		return *facts
	}
	ctx, cancel := context.WithTimeout(ctx, firstFacts)
	defer cancel()
	return a.Facts(ctx)
}

// Close cancels the running jobs and waits for them. Guests keep their volumes.
func (a *Agent) Close() {
	a.mu.Lock()
	a.cancel()
	a.mu.Unlock()
	a.wg.Wait()
	for _, s := range a.stores {
		if c, ok := s.Store.(interface{ Close() }); ok {
			c.Close()
		}
	}
}

// Apply takes in new assignments. It does not wait for their work.
func (a *Agent) Apply(b *volumes.AssignmentBatch) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.ctx.Err() != nil {
		return
	}
	gone := b.Gone
	if b.All {
		gone = a.unassigned(b.Assignments)
	}
	for _, id := range gone {
		a.forget(id, nil)
	}
	for _, first := range b.Assignments {
		all := append([]*volumes.Assignment{first}, first.Others...)
		a.forget(first.ID, all)
		for _, as := range all {
			a.assign(as, b.All)
		}
	}
	close(a.changed)
	a.changed = make(chan struct{})
}

// unassigned returns the known volumes that are not in a list. The caller holds mu.
func (a *Agent) unassigned(all []*volumes.Assignment) []structs.VolumeID {
	rest := maps.Clone(a.volumes)
	for _, as := range all {
		delete(rest, as.ID)
	}
	return slices.Collect(maps.Keys(rest))
}

// forget stops the work on a volume in the stores without one of the assignments. It leaves data and
// processes alone: the state may have been restored from a backup that does not know them. The caller
// holds mu.
func (a *Agent) forget(id structs.VolumeID, except []*volumes.Assignment) {
	for _, e := range a.volumes[id] {
		if slices.ContainsFunc(except, func(as *volumes.Assignment) bool { return as.Store == e.store }) {
			continue
		}
		if e.assignment = nil; e.cancel != nil {
			e.cancel()
		}
	}
	a.prune(id)
}

// prune drops the entries of a volume that have neither an assignment nor a goroutine. The caller holds mu.
func (a *Agent) prune(id structs.VolumeID) {
	a.volumes[id] = slices.DeleteFunc(a.volumes[id], func(e *entry) bool { return e.assignment == nil && !e.working })
	if len(a.volumes[id]) == 0 {
		delete(a.volumes, id)
	}
}

// entry returns the entry of a volume in a store, or nil. The caller holds mu.
func (a *Agent) entry(id structs.VolumeID, store string) *entry {
	for _, e := range a.volumes[id] {
		if e.store == store {
			return e
		}
	}
	return nil
}

// assign records an assignment and starts its work. With again it also repeats the report of finished
// work, which may have been lost. The caller holds mu.
func (a *Agent) assign(as *volumes.Assignment, again bool) {
	e := a.entry(as.ID, as.Store)
	if e == nil {
		e = &entry{store: as.Store}
		a.volumes[as.ID] = append(a.volumes[as.ID], e)
	}
	deleted := deletes(e.assignment) && deletes(as) // Follow would bring the volume back
	e.assignment, e.dirty = as, true
	if s, ok := a.stores[as.Store].Store.(Shortcutter); ok && !as.Verify {
		s.Offer(as.ID, as.Borrower)
	}
	if r := a.Replicator(as.Store); r != nil && !as.Verify && !deleted {
		r.Follow(&as.Layout)
	}
	if e.cancel != nil && (as.Job == nil || as.Job.Number != e.job) {
		e.cancel()
	}
	if !e.hasDone(as) || as.Verify && again { // a further restore asks again
		e.finished = false
	} else if again {
		a.queue(e.last)
	}
	if !e.working {
		e.working = true
		a.wg.Go(func() { a.work(as.ID, e) })
	}
}

// deletes reports whether an assignment, which may be nil, has the job to delete its volume.
func deletes(as *volumes.Assignment) bool {
	return as != nil && as.Job != nil && as.Job.Kind == volumes.JobDelete
}

// hasDone reports whether the job or removal that an assignment asks for is finished.
func (e *entry) hasDone(as *volumes.Assignment) bool {
	switch {
	case !e.finished:
		return false
	case as.Verify:
		return e.last.Verified
	case as.Remove:
		return e.last == removed(as)
	}
	return as.Job != nil && e.last.Job == as.Job.Number
}

// queue adds an outcome to those that wait for Outcomes. The caller holds mu.
func (a *Agent) queue(o volumes.Outcome) {
	a.outcomes = append(a.outcomes, o)
	select {
	case a.report <- struct{}{}:
	default:
	}
}

// Reports receives a value when Outcomes has something to return.
func (a *Agent) Reports() <-chan struct{} { return a.report }

// Outcomes returns the outcomes since its last call. Those that do not reach the cluster are returned
// again after the next batch that has all assignments.
func (a *Agent) Outcomes() []volumes.Outcome {
	a.mu.Lock()
	defer a.mu.Unlock()
	outcomes := a.outcomes
	a.outcomes = nil
	return outcomes
}

// Pauses between two attempts at a job or a connection.
const (
	minPause = 100 * time.Millisecond
	maxPause = 5 * time.Second
)

// work makes passes over a volume until its newest assignment is fulfilled.
func (a *Agent) work(id structs.VolumeID, e *entry) {
	backoff := wait.Backoff{Min: minPause, Max: maxPause}
	logged := ""
	for failed := false; a.hasWork(id, e, failed); {
		err := a.connect(a.ctx, e)
		a.runHold(e)
		a.runJob(e)
		if failed = err != nil && a.ctx.Err() == nil; !failed {
			continue
		}
		if logged != err.Error() {
			logged = err.Error()
			a.cfg.Logger.Warn("cannot connect, disconnect or remove a volume, retrying", "volume_id", id, "error", err)
		}
		backoff.Sleep(a.ctx)
	}
}

// hasWork reports whether another pass is needed, and records the end of the goroutine if not.
func (a *Agent) hasWork(id structs.VolumeID, e *entry, failed bool) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	e.working = (e.dirty || failed) && e.assignment != nil && a.ctx.Err() == nil
	e.dirty = false
	a.prune(id)
	return e.working
}

// current returns the newest assignment of a volume, which may be nil, and whether its job or
// removal is finished.
func (a *Agent) current(e *entry) (as *volumes.Assignment, done bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	return e.assignment, e.assignment != nil && e.hasDone(e.assignment)
}

// finish records and reports the end of a job or removal.
func (a *Agent) finish(e *entry, o volumes.Outcome) {
	a.mu.Lock()
	defer a.mu.Unlock()
	e.last, e.finished = o, true
	a.queue(o)
}

func (a *Agent) store(name string) (Store, error) {
	if s := a.stores[name].Store; s != nil {
		return s, nil
	}
	return nil, structs.Errorf(structs.KindNotSupported, "the host has no volume store %q", name)
}

// Compare compares the stores with the assignments, which must be complete. It reports the copies that are
// missing, as on a new disk, and returns the volumes that the cluster does not know.
func (a *Agent) Compare(ctx context.Context) []backups.UnknownCopy {
	unknown := []backups.UnknownCopy{}
	for name, s := range a.stores {
		if a.Replicator(name) == nil {
			continue // a shared store has no copies
		}
		if found, err := s.List(ctx); err == nil { // Facts reports a store that does not work
			unknown = append(unknown, a.compare(name, found)...)
		}
	}
	return unknown
}

func (a *Agent) compare(store string, found []Found) (unknown []backups.UnknownCopy) {
	a.mu.Lock()
	defer a.mu.Unlock()
	has := map[structs.VolumeID]bool{}
	for _, f := range found {
		if has[f.ID] = f.SizeGiB > 0; has[f.ID] && a.entry(f.ID, store) == nil {
			a.cfg.Logger.Warn("keeping the data of a volume that the cluster does not know", "store", store,
				"volume_id", f.ID)
			unknown = append(unknown,
				backups.UnknownCopy{Store: store, VolumeID: f.ID, Generation: f.Generation, SizeGiB: f.SizeGiB})
		}
	}
	for id := range a.volumes {
		as := cmp.Or(a.entry(id, store), &entry{}).assignment
		if as == nil || has[id] || as.Writing || as.NoData || as.Verify || as.Job != nil ||
			!slices.Contains(as.InSync(), a.cfg.HostID) {
			continue
		}
		a.cfg.Logger.Error("the copy of a volume is missing; is the store's disk mounted?", "volume_id", id)
		a.queue(volumes.Outcome{VolumeID: id, Generation: as.Generation, Missing: true})
	}
	return unknown
}
