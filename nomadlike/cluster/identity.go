package cluster

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/regions"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/rpc"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// authenticates has the commands that change who is authenticated, or with which rights. Those that
// only add credentials are missing: a server looks for a newer state before it refuses a login.
var authenticates = map[fsm.Type]bool{identities.IdentityUpsert.Type: true, identities.TokenRevoke.Type: true,
	identities.UserWrite.Type: true, identities.UserDelete.Type: true, identities.GrantWrite.Type: true,
	identities.GroupDelete.Type: true, identities.MembershipWrite.Type: true, identities.RoleDelete.Type: true,
	identities.ImpliedRoleWrite.Type: true, identities.ProjectWrite.Type: true, identities.ProjectDelete.Type: true,
	identities.DomainWrite.Type: true, identities.DomainDelete.Type: true, identities.TrustDelete.Type: true,
	identities.ApplicationCredentialDelete.Type: true, identities.AccessRuleDelete.Type: true,
	identities.CredentialWrite.Type: true, identities.CredentialDelete.Type: true, identities.RoleWrite.Type: true,
	identities.UserLogin.Type: true, regions.Replicate.Type: true, regions.Remove.Type: true}

// identityLeaseTime is the duration of an identityLease, and so the longest time that a lost server
// delays a change of identities.
const identityLeaseTime = 1500 * time.Millisecond

// identityLease lets a server check logins and tokens without asking the leader. Each linearizable
// read renews it. The leader acknowledges a change of identities only after every server with a lease
// knows of the change, or has lost its lease.
type identityLease struct {
	mu      sync.Mutex
	until   time.Time            // end of this server's lease
	changed uint64               // index of the newest change that a leader announced
	granted map[string]time.Time // on the leader: the ends of the leases by RPC address
}

// renew extends this server's lease after a read that began at asked.
func (l *identityLease) renew(asked time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if until := asked.Add(identityLeaseTime); until.After(l.until) {
		l.until = until
	}
}

func (l *identityLease) grant(addr string) {
	if addr == "" { // a server without state
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.granted[addr] = time.Now().Add(identityLeaseTime)
}

func (l *identityLease) rpcChanged(_ context.Context, r *structs.IdentitiesChanged) (*structs.Ack, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.changed = max(l.changed, r.Index)
	return &structs.Ack{}, nil
}

// holders returns the ends of the leases that this server has granted and that still run.
func (l *identityLease) holders() map[string]time.Time {
	l.mu.Lock()
	defer l.mu.Unlock()
	maps.DeleteFunc(l.granted, func(_ string, until time.Time) bool { return time.Now().After(until) })
	return maps.Clone(l.granted)
}

// covers reports whether a state at index has all acknowledged changes of identities.
func (l *identityLease) covers(index uint64) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return index >= l.changed && time.Now().Before(l.until)
}

// AwaitIdentities returns nil when Stale has every change of users, roles and tokens that any server
// acknowledged before the call. It usually does no I/O.
func (s *Server) AwaitIdentities(ctx context.Context) error {
	if s.identities.covers(s.store.Index()) && !s.checks.diverged.Load() {
		return nil
	}
	if _, err := s.Read(ctx); err != nil {
		return structs.Errorf(structs.KindUnavailable, "%w", err)
	}
	return nil
}

// announce returns when no server can authenticate with a state before index any more.
func (s *Server) announce(index uint64) {
	holders := s.identities.holders()
	if l := s.established(); l == nil || time.Since(l.began) < identityLeaseTime {
		for _, p := range s.AllPeers() { // any of them may have a lease from the previous leader
			if p.ID != s.cfg.ID {
				holders[p.Addr] = time.Now().Add(identityLeaseTime)
			}
		}
	}
	var wg sync.WaitGroup
	for addr, until := range holders {
		wg.Go(func() {
			lease, cancel := context.WithDeadline(context.Background(), until)
			defer cancel()
			req := &structs.IdentitiesChanged{Index: index}
			if _, err := rpc.Call[structs.Ack](lease, s.pool, addr, "Server.IdentitiesChanged", req); err != nil {
				<-lease.Done()
			}
		})
	}
	wg.Wait()
}
