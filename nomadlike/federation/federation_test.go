package federation

import (
	"context"
	"fmt"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testport"
	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/coretest"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/regions"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm/fsmtest"
	"github.com/kilonova-cloud/kilonova/nomadlike/rpc"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// deletedProjects has the projects for which the hooks of other domains have run, with the region.
var deletedProjects sync.Map

func init() {
	identities.OnProjectDelete(func(tx *state.Txn, id structs.ProjectID) {
		deletedProjects.Store(regions.Own(tx)+"/"+string(id), true)
	})
}

// site is a region of one server without Raft.
type site struct {
	*Federation
	*coretest.Core
	t    testing.TB
	stop func()
	// losesJoin fails the command Join, as if the leader were lost after the admission.
	losesJoin atomic.Bool
	// downFor has the regions whose calls fail, as if this one had no leader.
	downFor sync.Map
}

// siteCore is the Core of a site's Federation.
type siteCore struct {
	*coretest.Core
	losesJoin *atomic.Bool
	downFor   *sync.Map
}

func (c siteCore) Read(ctx context.Context) (state.Reader, error) {
	st, err := c.Core.Read(ctx)
	if _, ok := c.downFor.Load(rpc.CallerRegion(ctx)); ok {
		return nil, structs.Errorf(structs.KindUnavailable, "no leader")
	}
	return st, err
}

func (c siteCore) Propose(ctx context.Context, typ fsm.Type, body []byte) (uint64, any, error) {
	if typ == regions.Join.Type && c.losesJoin.Load() {
		return 0, nil, structs.Errorf(structs.KindUnavailable, "no leader")
	}
	return c.Core.Propose(ctx, typ, body)
}

// newSite starts a region. peers are further servers in its Raft, which do not gossip.
func newSite(t testing.TB, name string, keystone bool, peers ...string) *site {
	s := &site{Core: coretest.New(), t: t}
	c := *settings.GetClusterSettings(s.Stale())
	c.Region, c.ClusterID = name, nomadlike.NewUUID()
	require.NoError(t, fsmtest.Propose(s.Core, settings.ClusterSettingsSet,
		&settings.ClusterSettingsRequest{Settings: c}))
	server, err := rpc.NewServer("127.0.0.1:0", nil, hclog.NewNullLogger())
	require.NoError(t, err)
	for _, addr := range append(peers, server.Addr().String()) {
		s.Info.Peers = append(s.Info.Peers, nomadlike.Peer{Addr: addr})
	}
	s.Federation = New(Config{Name: "one", Region: name, RPCAddr: server.Addr().String(), GossipBind: "127.0.0.1:0",
		Keystone: keystone, Logger: hclog.NewNullLogger(),
		HasResources: func(_ state.Reader, id structs.ProjectID) bool { return id == "used" }},
		siteCore{s.Core, &s.losesJoin, &s.downFor})
	s.Register(server, rpc.NewPool(nil))
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(server.Serve)
	wg.Go(func() { s.Run(ctx) })
	wg.Go(func() { s.Lead(ctx, s.Core) })
	s.stop = sync.OnceFunc(func() {
		cancel()
		server.Close()
		wg.Wait()
		s.Close()
	})
	t.Cleanup(s.stop)
	return s
}

// newAuthority returns the region east with users.
func newAuthority(t testing.TB, users int) *site {
	s := newSite(t, "east", false)
	req := &identities.IdentityUpsertRequest{Bootstrap: true,
		Domains: []identities.Domain{{ID: "default", Enabled: true}}}
	for i := range users {
		req.Users = append(req.Users, identities.User{ID: structs.UserID(nomadlike.NewHexID()), DomainID: "default",
			Name: fmt.Sprint("user-", i), Enabled: true})
	}
	require.NoError(t, fsmtest.Propose(s.Core, identities.IdentityUpsert, req))
	return s
}

func (s *site) token(name string) string {
	text, _, err := s.CreateToken(s.t.Context(), name, "https://"+s.Own()+".example", time.Hour)
	require.NoError(s.t, err)
	return text
}

func (s *site) join(token string) error {
	return s.Federation.Join(s.t.Context(), token, "https://"+s.Own()+".example/")
}

func (s *site) addProject(id structs.ProjectID) error {
	return fsmtest.Propose(s.Core, identities.ProjectWrite, &identities.ProjectWriteRequest{
		Project: identities.Project{ID: id, Name: string(id), DomainID: "default"}})
}

func (s *site) await(what string, done func(state.Reader) bool) {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), time.Minute)
	defer cancel()
	_, err := await(ctx, s.Stale, done)
	require.NoError(s.t, err, what)
}

func (s *site) rows() (all []state.Row) {
	st := s.Stale()
	for _, table := range state.TablesOf[identities.User]() {
		all = slices.AppendSeq(all, state.Rows(st, table))
	}
	return all
}

func TestCopy(t *testing.T) {
	t.Parallel()
	east, west := newAuthority(t, 3000), newSite(t, "west", false) // they need several parts
	require.NoError(t, fsmtest.Propose(west.Core, identities.TokenKeyRotate,
		&identities.TokenKeyRotateRequest{Key: nomadlike.NewTokenKey(1)}))
	require.NoError(t, west.join(east.token("west")))
	require.Equal(t, east.rows(), west.rows())
	require.True(t, settings.GetClusterSettings(west.Stale()).Bootstrapped)

	require.ErrorContains(t, west.addProject("refused"), "authoritative region east")
	require.NoError(t, east.addProject("shop"))
	require.NoError(t, west.CatchUp(t.Context()))
	require.NotNil(t, identities.GetProject(west.Stale(), "shop"))
	require.NoError(t, fsmtest.Propose(east.Core, identities.ProjectDelete,
		&identities.ProjectDeleteRequest{ID: "shop"}))
	require.NoError(t, west.CatchUp(t.Context()))
	_, ran := deletedProjects.Load("west/shop")
	require.True(t, ran)

	require.NoError(t, fsmtest.Propose(west.Core, identities.TokenRevoke, &identities.TokenRevokeRequest{
		Revocation: identities.Revocation{AuditID: "a", ExpiresAt: now().Add(time.Hour)}}))
	east.await("the revocation", func(st state.Reader) bool { return identities.Revoked(st, "a") })
	require.NoError(t, west.CatchUp(t.Context()))
	require.Equal(t, east.rows(), west.rows())
	for r := range identities.Revocations(west.Stale()) {
		require.Equal(t, r.CreateIndex, r.ModifyIndex, "a code counts as used twice if its revocation is written again")
	}
}

func TestJoinRefusals(t *testing.T) {
	t.Parallel()
	east, west := newAuthority(t, 1), newSite(t, "west", false)
	for want, in := range map[string][2]string{"name of this region": {"east", "https://a"},
		"URL of region": {"west", ""}, "invalid URL": {"west", "https://a/identity"},
		"invalid region \"a.b\"": {"a.b", "https://a"}, "invalid region \"any\"": {"any", "https://a"}} {
		_, _, err := east.CreateToken(t.Context(), in[0], in[1], time.Hour)
		require.ErrorContains(t, err, want)
	}
	require.Nil(t, regions.GetFederation(east.Stale()))
	replaced, token := east.token("west"), east.token("west")
	used := newSite(t, "west", false)
	require.NoError(t, fsmtest.Propose(used.Core, identities.IdentityUpsert,
		&identities.IdentityUpsertRequest{Bootstrap: true}))
	require.ErrorContains(t, west.join(token[:40]), "invalid token")
	require.ErrorContains(t, west.join(replaced), "was used or replaced")
	require.ErrorContains(t, used.join(token), "cannot be merged")
	require.ErrorContains(t, newSite(t, "north", false).join(token), "the token is for region west")
	require.ErrorContains(t, newSite(t, "west", true).join(token), "external Keystone")
	require.NoError(t, west.join(token+"\r\n"))
	require.NoError(t, west.join(token), "a join can be repeated")
	twin := newSite(t, "west", false)
	require.ErrorContains(t, twin.join(token), "was used or replaced")
	require.ErrorContains(t, twin.join(east.token("west")), "another cluster is region west")
	require.Nil(t, regions.GetFederation(twin.Stale()))

	ca := func(name string) error {
		return fsmtest.Propose(east.Core, regions.Update, &regions.UpdateRequest{
			Region: regions.Region{Name: name, CAs: [][]byte{[]byte("the same")}}})
	}
	west.stop()
	require.NoError(t, ca("west"))
	require.ErrorContains(t, ca("east"), "the same CA")
}

func TestKeystoneSharesOnlyRegions(t *testing.T) {
	t.Parallel()
	east, west := newSite(t, "east", true), newSite(t, "west", true)
	require.NoError(t, fsmtest.Propose(west.Core, identities.TokenKeyRotate,
		&identities.TokenKeyRotateRequest{Key: nomadlike.NewTokenKey(1)}))
	require.NoError(t, fsmtest.Propose(west.Core, identities.TokenRevoke, &identities.TokenRevokeRequest{
		Revocation: identities.Revocation{AuditID: "a used link", ExpiresAt: now().Add(time.Hour)}}))
	require.NoError(t, west.join(east.token("west")))
	require.ErrorContains(t, east.SetURL(t.Context(), "west", ""), "invalid URL")
	require.NoError(t, east.SetURL(t.Context(), "west", "https://new.example"))
	require.NoError(t, west.CatchUp(t.Context()))
	require.Equal(t, "https://new.example", regions.Get(west.Stale(), "west").URL)
	require.Len(t, west.rows(), 2)
	require.Empty(t, east.rows())
}

func TestPromoteAndRemove(t *testing.T) {
	t.Parallel()
	east, west, north := newAuthority(t, 1), newSite(t, "west", false), newSite(t, "north", false)
	require.NoError(t, west.join(east.token("west")))
	require.NoError(t, north.join(east.token("north")))
	require.NoError(t, east.addProject("last"))
	handedOver, err := west.Promote(t.Context())
	require.NoError(t, err)
	require.True(t, handedOver)
	require.NotNil(t, identities.GetProject(west.Stale(), "last"))
	require.ErrorContains(t, east.addProject("late"), "authoritative region west")

	north.await("the promotion", func(st state.Reader) bool { return regions.Followed(st) == "west" })
	west.stop()
	for _, s := range []*site{north, east} {
		require.NoError(t, fsmtest.Propose(s.Core, regions.Promote, &regions.PromoteRequest{Name: s.Own(), From: 2}))
	}
	require.NoError(t, east.addProject("won"))
	north.await("the lower name wins", func(st state.Reader) bool { return identities.GetProject(st, "won") != nil })
	require.ErrorContains(t, east.Remove(t.Context(), "east"), "is the authoritative one")
	require.NoError(t, east.Remove(t.Context(), "north"))
	require.Error(t, north.CatchUp(t.Context()))
	require.Empty(t, slices.Collect(identities.TokenKeys(north.Stale())), "it gets no new key")
	handedOver, err = north.Promote(t.Context())
	require.NoError(t, err)
	require.False(t, handedOver)
}

// A region that has handed over has a fresh copy, and takes over again if the new authority is lost at once.
func TestPromoteAfterHandOver(t *testing.T) {
	t.Parallel()
	east, west := newAuthority(t, 1), newSite(t, "west", false)
	require.NoError(t, west.join(east.token("west")))
	west.stop()
	_, err := east.rpcHandOver(t.Context(), "west", &regions.PromoteRequest{From: 1})
	require.NoError(t, err)
	require.WithinDuration(t, time.Now(), regions.CopiedAt(east.Stale()).Time(), time.Minute)
	handedOver, err := east.Promote(t.Context())
	require.NoError(t, err)
	require.False(t, handedOver)
	require.NoError(t, east.addProject("shop"))
}

// A removed region that has promoted itself does not replace the identities of the others when it returns.
func TestReturnOfAPromotedRegion(t *testing.T) {
	t.Parallel()
	east, west := newAuthority(t, 1), newSite(t, "west", false)
	require.NoError(t, west.join(east.token("west")))
	require.NoError(t, east.Remove(t.Context(), "west"))
	_, err := west.Promote(t.Context())
	require.NoError(t, err)
	require.NoError(t, east.addProject("kept"))
	require.NoError(t, west.addProject("lost"))
	claim, token := regions.GetFederation(west.Stale()).Version, east.token("west")

	require.NoError(t, west.addProject("used"))
	require.ErrorContains(t, west.join(token), "west would lose the projects used, which have resources")
	require.Nil(t, regions.Get(east.Stale(), "west"))
	west.deleteProject("used")

	west.losesJoin.Store(true)
	require.ErrorContains(t, west.join(token), "no leader")
	require.Positive(t, regions.GetFederation(east.Stale()).Version.Compare(claim))
	east.Federation.Survey(t.Context())
	require.Empty(t, east.source())
	west.await("the hold", heldFor("projects lost"))
	west.losesJoin.Store(false)
	require.NoError(t, west.join(token))
	require.NotNil(t, identities.GetProject(west.Stale(), "kept"))
	require.Nil(t, identities.GetProject(west.Stale(), "lost"))
}

// A region that has joined a later epoch is no source before it has that epoch's identities.
func TestPendingRegionIsNotFollowed(t *testing.T) {
	t.Parallel()
	east, west := newAuthority(t, 1), newSite(t, "west", false)
	require.NoError(t, west.join(east.token("west")))
	later := *regions.GetFederation(west.Stale())
	later.Version = regions.Version{Epoch: 2, Authority: "north", Serial: 7}
	require.NoError(t, fsmtest.Propose(west.Core, regions.Join, &regions.JoinRequest{Federation: later}))
	require.NoError(t, east.Federation.Survey(t.Context())[1].Err)
	require.Empty(t, east.source())

	server, err := east.Reach(t.Context(), "west")
	require.NoError(t, err)
	s, err := east.pool.OpenStream(t.Context(), server.addr, "Region.Identities")
	require.NoError(t, err)
	defer s.Close()
	require.NoError(t, s.Send(&fromCopy{}))
	require.ErrorContains(t, s.Recv(&fromOriginal{}), "has not copied the identities yet")
}

// The other regions know every server, even if a firewall blocks the gossip.
func TestServersWithoutGossip(t *testing.T) {
	t.Parallel()
	silent := testport.Reserve(t)
	east, west := newAuthority(t, 1), newSite(t, "west", false, silent)
	require.NoError(t, west.join(east.token("west")))
	east.await("the gossip address of the leader", func(st state.Reader) bool {
		return regions.Get(st, "west").Servers[0].Gossip != ""
	})
	require.Contains(t, regions.Get(east.Stale(), "west").Servers, regions.Server{RPC: silent})
	require.NoError(t, west.CatchUp(t.Context()))
	before := regions.Get(east.Stale(), "west").ModifyIndex
	require.NoError(t, west.publish(t.Context()))
	require.Equal(t, before, regions.Get(east.Stale(), "west").ModifyIndex, "a complete record is not written again")
	west.stop()
	_, err := east.Reach(t.Context(), "west")
	var down *DownError
	require.ErrorAs(t, err, &down)
	for _, s := range regions.Get(east.Stale(), "west").Servers {
		require.ErrorContains(t, down.Cause, s.RPC, "the cause has every address")
	}
}

// The hierarchy of the catalog's regions may have members, and a removed one leaves no endless chain of parents.
func TestMembersAsParents(t *testing.T) {
	t.Parallel()
	east, west := newAuthority(t, 1), newSite(t, "west", false)
	require.NoError(t, west.join(east.token("west")))
	write := func(s *site, id, parent string) error {
		return fsmtest.Propose(s.Core, identities.RegionWrite,
			&identities.RegionWriteRequest{Region: identities.Region{ID: id, ParentID: parent}})
	}
	require.NoError(t, write(east, "rack", "west"))
	require.ErrorContains(t, write(east, "west", "rack"), "circular")
	require.NoError(t, write(east, "east", "east")) // released programs accept it
	_, err := west.Promote(t.Context())
	require.NoError(t, err)
	require.NoError(t, west.Remove(t.Context(), "east"))
	require.NoError(t, write(west, "room", "east"))
}

// No reader sees a part of a change, and the parts of two leaders are not mixed.
func TestStagedChange(t *testing.T) {
	t.Parallel()
	east, west := newAuthority(t, 1), newSite(t, "west", false)
	require.NoError(t, west.join(east.token("west")))
	west.stop()
	require.NoError(t, east.addProject("shop"))
	rows := slices.Collect(state.Rows(east.Stale(), "projects"))
	part := func(change string, number int, at structs.Time, rows ...state.Row) error {
		return fsmtest.Propose(west.Core, regions.Replicate,
			&regions.ReplicateRequest{Change: change, Number: number, Rows: rows, At: at})
	}
	require.NoError(t, part("a", 0, 0, rows...))
	require.ErrorContains(t, part("b", 1, 1), "is missing")
	require.ErrorContains(t, part("a", 2, 1), "is missing")
	require.ErrorContains(t, part("a", 1, 1, state.Row{Table: "hosts", ID: []string{"x"}}), "do not share")
	require.Nil(t, identities.GetProject(west.Stale(), "shop"))
	require.NoError(t, part("a", 1, 1))
	require.NotNil(t, identities.GetProject(west.Stale(), "shop"))
	for _, p := range parts(slices.Repeat(rows, 50_000)) {
		encoded, err := structs.Encode(&regions.ReplicateRequest{Rows: p})
		require.NoError(t, err)
		require.Less(t, len(encoded), fsm.MaxEntryBytes/2)
	}
}

// BenchmarkJoin reports the time for a new region to copy 100,000 users, against that for 10,000.
func BenchmarkJoin(b *testing.B) {
	small, large := newAuthority(b, 10_000), newAuthority(b, 100_000)
	took := map[*site]time.Duration{}
	for i := 0; b.Loop(); i++ {
		for _, east := range []*site{small, large} {
			west := newSite(b, fmt.Sprint("west", i), false)
			runtime.GC() // or this copy would pay for the one before
			token, began := east.token(west.Own()), time.Now()
			require.NoError(b, west.join(token))
			took[east] += time.Since(began)
			west.stop()
		}
	}
	b.ReportMetric(took[large].Seconds()/float64(b.N), "s/100k")
	b.ReportMetric(took[large].Seconds()/took[small].Seconds(), "100k/10k")
}
