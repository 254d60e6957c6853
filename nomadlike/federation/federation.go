// Package federation connects the servers of several regions: it admits regions, copies the identities of the
// authoritative one, and carries calls between them. A cluster that has joined none only waits for its state to
// change.
package federation

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/duty"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/regions"
	"github.com/kilonova-cloud/kilonova/nomadlike/gossip"
	"github.com/kilonova-cloud/kilonova/nomadlike/rpc"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Config describes one server.
type Config struct {
	Name, Region, Version string
	// RPCAddr is where other regions reach the server's RPC port.
	RPCAddr string
	// GossipBind and GossipAdvertise are those of gossip.Config, for the pool of all regions' servers.
	GossipBind, GossipAdvertise string
	// Paths is that of regions.Region.
	Paths map[string]string
	// Keystone is set if an external Keystone has the identities.
	Keystone bool
	// MaxAge is the age of the copy of identities from which Outdated reports it; 0 is no limit.
	MaxAge time.Duration
	TLS    *rpc.TLS // nil without TLS
	Logger hclog.Logger
	// ProjectDeleted, if set, is called on the leader after it has copied the deletion of a project.
	ProjectDeleted func(before state.Reader, id structs.ProjectID)
	// HasResources, if set, reports whether a project owns anything in this region.
	HasResources func(state.Reader, structs.ProjectID) bool
}

// Federation is a server's part in the federation. Safe for concurrent use.
type Federation struct {
	cfg    Config
	logger hclog.Logger
	core   nomadlike.Core
	server *rpc.Server
	pool   *rpc.Pool
	gossip atomic.Pointer[gossip.Pool] // nil until the cluster has joined
	// originals asks the authoritative region for its version, for all callers of CatchUp together.
	originals *nomadlike.Combined[*status]

	mu       sync.Mutex
	answered map[string]string  // by region, the server that has answered last
	claims   map[string]*status // by region, the answers of the last survey

	offered atomic.Bool // this process has committed a regions.Offer
}

// askPause is the least time between two requests of CatchUp to the authoritative region.
const askPause = 50 * time.Millisecond

// New returns a federation that reaches no other region before Register. The caller must call Close.
func New(cfg Config, core nomadlike.Core) *Federation {
	f := &Federation{cfg: cfg, logger: cfg.Logger.Named("regions"), core: core, answered: map[string]string{},
		pool: rpc.NewPool(nil)}
	f.originals = nomadlike.NewCombined(askPause, func(ctx context.Context) (*status, error) {
		return f.status(ctx, regions.Followed(core.Stale()))
	})
	return f
}

// Register adds the methods that other regions may call. It must be called before the server serves.
func (f *Federation) Register(server *rpc.Server, pool *rpc.Pool) {
	f.server, f.pool = server.Regions(f.trust), pool.Regions(f.cfg.Region, f.trust)
	rpc.HandleJoin(f.server, f.rpcJoin)
	Handle(f, "Region.Status", f.rpcStatus)
	Handle(f, "Region.Update", f.rpcUpdate)
	Handle(f, "Region.HandOver", f.rpcHandOver)
	rpc.HandleStream(f.server, "Region.Identities", rpc.ServerOnly, f.rpcIdentities)
}

// Close ends the calls to other regions.
func (f *Federation) Close() {
	f.originals.Stop()
	f.pool.Close()
}

// Own returns the name of this server's region.
func (f *Federation) Own() string { return f.cfg.Region }

func (f *Federation) trust() map[string][][]byte {
	cas := map[string][][]byte{}
	for r := range regions.All(f.core.Stale()) {
		if r.Name != f.cfg.Region {
			cas[r.Name] = r.CAs
		}
	}
	return cas
}

// await returns the first state for which done is true.
func await(ctx context.Context, stale func() state.Reader, done func(state.Reader) bool) (state.Reader, error) {
	for {
		st, ws := stale(), state.NewWatchSet()
		if done(st.Watching(ws)) {
			return st, nil
		}
		if err := ws.Wait(ctx); err != nil {
			return nil, err
		}
	}
}

func joined(st state.Reader) bool { return regions.GetFederation(st) != nil }

// Run keeps this server in touch with the other regions, from the time at which its cluster joins until ctx ends.
func (f *Federation) Run(ctx context.Context) {
	if _, err := await(ctx, f.core.Stale, joined); err != nil {
		return
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { f.repeat(ctx, "gossip with other regions", f.keepGossip) })
	duty.Loop{Retry: surveyPause}.Run(ctx, func(r *duty.Round) error {
		f.Survey(ctx)
		r.After(surveyPause)
		return nil
	})
}

// Lead is the duty of the leader: it keeps the copy of the shared tables, and its region's record among them.
func (f *Federation) Lead(ctx context.Context, l duty.Lead) {
	if _, err := await(ctx, l.Stale, joined); err != nil {
		return
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { f.repeat(ctx, "publish this region's addresses", f.publish) })
	wg.Go(func() { f.watchRemoval(ctx) })
	f.repeat(ctx, copySubject, func(ctx context.Context) error { return f.follow(ctx, l) })
}

// repeatPause is the time between two calls of repeat.
const repeatPause = 500 * time.Millisecond

// copySubject names follow in the status of the duty.
const copySubject = "copy the identities"

// repeat calls step until ctx ends.
func (f *Federation) repeat(ctx context.Context, what string, step func(context.Context) error) {
	duty.Loop{Subject: what, Every: repeatPause, Retry: repeatPause}.Run(ctx,
		func(*duty.Round) error { return step(ctx) })
}

func now() structs.Time { return structs.TimeOf(time.Now()) }

// CatchUp returns nil when this server's state has every change of identities that the authoritative region had
// acknowledged before the call. Otherwise it returns KindUnavailable when ctx ends, or earlier.
func (f *Federation) CatchUp(ctx context.Context) error {
	authority := regions.Followed(f.core.Stale())
	if authority == "" {
		return nil
	}
	if regions.GetHold(f.core.Stale()) != nil {
		return structs.Errorf(structs.KindUnavailable, "region %s is held, and does not follow the authoritative "+
			"region %s", f.cfg.Region, authority)
	}
	original, err := f.originals.Ask(ctx)
	if err == nil {
		err = f.awaitVersion(ctx, original.Version)
	}
	if err != nil {
		return structs.Errorf(structs.KindUnavailable, "region %s cannot get the newest identities from the "+
			"authoritative region %s", f.cfg.Region, authority)
	}
	return nil
}

func (f *Federation) awaitVersion(ctx context.Context, v regions.Version) error {
	_, err := await(ctx, f.core.Stale, func(st state.Reader) bool {
		own := regions.GetFederation(st)
		return own != nil && own.Version.Includes(v)
	})
	return err
}

// Outdated returns KindUnavailable if the copy of the identities is older than Config.MaxAge.
func (f *Federation) Outdated() error {
	if f.cfg.MaxAge == 0 {
		return nil
	}
	st := f.core.Stale()
	if !regions.CopiesIdentities(st) || now().Sub(regions.CopiedAt(st)) <= f.cfg.MaxAge {
		return nil
	}
	return structs.Errorf(structs.KindUnavailable, "region %s has not reached the authoritative region %s for more "+
		"than %s, and serves only administrators", f.cfg.Region, regions.Followed(st), f.cfg.MaxAge)
}
