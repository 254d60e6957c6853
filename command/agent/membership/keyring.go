package membership

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/kilonova-cloud/kilonova/internal/wait"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/rpc"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// keyring has the gossip keys; the first one encrypts. Keyrings travel over RPC, not through Serf's
// key manager, which would show a new key to everyone who has the old one.
type keyring struct {
	// Version grows with each change. 0 is a key from the configuration, which is not stored or sent.
	Version uint64   `json:"version" codec:"v"`
	Keys    [][]byte `json:"keys" codec:"k"`
}

// compare orders all keyrings, so that agents agree even after two leaders have used one version.
func (k keyring) compare(o keyring) int {
	return cmp.Or(cmp.Compare(k.Version, o.Version), slices.CompareFunc(k.Keys, o.Keys, bytes.Compare))
}

func newKey() []byte {
	key := make([]byte, 32)
	_, _ = rand.Read(key) // never fails
	return key
}

func (m *Member) keyring() keyring {
	m.ringMu.Lock()
	defer m.ringMu.Unlock()
	return m.ring
}

// GossipKey returns the key that encrypts gossip, or nil.
func (m *Member) GossipKey() []byte {
	if keys := m.keyring().Keys; len(keys) > 0 {
		return keys[0]
	}
	return nil
}

// GossipKeyIDs returns short fingerprints of the keys, that of GossipKey first.
func (m *Member) GossipKeyIDs() []string {
	ids := []string{}
	for _, key := range m.keyring().Keys {
		ids = append(ids, rpc.Fingerprint(key)[:16])
	}
	return ids
}

// adopt stores and uses a keyring if it is newer than this agent's.
func (m *Member) adopt(next keyring) error { return m.setKeyring(next, false) }

// setKeyring sets gossip's keys even if it keeps the keyring. A new pool has only the first one.
func (m *Member) setKeyring(next keyring, evenOlder bool) error {
	m.ringMu.Lock()
	defer m.ringMu.Unlock()
	if next.Version > 0 && (evenOlder || next.compare(m.ring) > 0) {
		if err := writeJSON(m.cfg.Dir.Keyring(), next); err != nil {
			return err
		}
		m.ring = next
	}
	if g := m.gossip.Load(); g != nil && len(m.ring.Keys) > 0 {
		return g.SetKeys(m.ring.Keys)
	}
	return nil
}

// follow takes the keyring from a server's answer. An older one may have crossed a rotation. If a
// client gets it twice in a row, the servers were restored from a backup.
func (m *Member) follow(next keyring) error {
	older := m.server == nil && next.compare(m.keyring()) < 0
	again := older && next.compare(m.olderRing) == 0
	if m.olderRing = (keyring{}); older {
		m.olderRing = next
	}
	return m.setKeyring(next, again)
}

// rpcSetKeyring is Keyring.Set.
func (m *Member) rpcSetKeyring(_ context.Context, next *keyring) (*structs.Ack, error) {
	return &structs.Ack{}, m.adopt(*next)
}

type rotateResponse struct {
	Missed []string `codec:"missed"`
}

// RotateGossipKey lets the leader replace the gossip key. It returns the agents that were not reached;
// they fetch the key when they are back. After an error gossip works, and the call can be repeated.
func (m *Member) RotateGossipKey(ctx context.Context) (missed []string, err error) {
	if _, err := m.server.Read(ctx); err != nil { // waits for a leader
		return nil, err
	}
	resp, err := rpc.Call[rotateResponse](ctx, m.pool, m.server.Cluster().LeaderAddr, "Keyring.Rotate", &structs.Ack{})
	if err != nil {
		return nil, err
	}
	return resp.Missed, nil
}

// rpcRotate is Keyring.Rotate. All agents first accept the new key, then use it, then drop the others.
func (m *Member) rpcRotate(ctx context.Context, _ *structs.Ack) (*rotateResponse, error) {
	m.rotating.Lock()
	defer m.rotating.Unlock()
	if m.GossipKey() == nil {
		return nil, structs.Errorf(structs.KindConflict, "gossip is not encrypted (want a key in `encrypt`)")
	}
	for _, addr := range m.candidates() { // this server may have missed the last rotation
		if resp, err := call[syncResponse](ctx, m.pool, addr, "Member.Sync", &syncRequest{}); err == nil {
			if err := m.adopt(resp.Keyring); err != nil {
				return nil, err
			}
		}
	}
	old, fresh, resp := m.keyring(), [][]byte{newKey()}, &rotateResponse{}
	for i, keys := range [][][]byte{slices.Concat(old.Keys, fresh), slices.Concat(fresh, old.Keys), fresh} {
		if i > 0 && !wait.Sleep(ctx, time.Second/2) { // for packets that are on their way
			return nil, structs.Errorf(structs.KindTimeout, "the rotation was interrupted: repeat it")
		}
		var err error
		if resp.Missed, err = m.spread(ctx, keyring{Version: old.Version + uint64(i) + 1, Keys: keys}); err != nil {
			return nil, err
		}
	}
	m.cfg.Logger.Info("gossip key rotated", "agents_missed", len(resp.Missed))
	return resp, nil
}

// spread sends a keyring to the servers and, if most of them have stored it, to the hosts. It returns
// the agents that it did not reach.
func (m *Member) spread(ctx context.Context, ring keyring) ([]string, error) {
	r, err := m.server.Read(ctx)
	if err != nil {
		return nil, err
	}
	peers := m.peers()
	d := &delivery{ring: ring, missed: map[string]bool{}}
	d.calls.SetLimit(64)
	for _, addr := range peers {
		d.send(ctx, m.pool, addr, "server "+addr)
	}
	if err := d.calls.Wait(); err != nil {
		return nil, err
	}
	if 2*len(d.missed) >= len(peers) {
		return nil, structs.Errorf(structs.KindUnavailable, "%d of %d servers did not store the keys: repeat the "+
			"rotation when they are back", len(d.missed), len(peers))
	}
	for h := range instances.Hosts(r) {
		d.send(m.server.ToHost(ctx, h.ID), m.pool.Clients(), h.RPCAddr, "host "+h.Name)
	}
	err = d.calls.Wait()
	return slices.Sorted(maps.Keys(d.missed)), err
}

// delivery sends one keyring to many agents at a time.
type delivery struct {
	ring   keyring
	calls  errgroup.Group
	mu     sync.Mutex
	missed map[string]bool
}

func (d *delivery) send(ctx context.Context, pool *rpc.Pool, addr, name string) {
	d.calls.Go(func() error {
		_, err := call[structs.Ack](ctx, pool, addr, "Keyring.Set", &d.ring)
		if structs.IsKind(err, structs.KindNotFound) {
			return structs.Errorf(structs.KindConflict, "%s cannot change its gossip key: upgrade it first", name)
		}
		if err != nil {
			d.mu.Lock()
			defer d.mu.Unlock()
			d.missed[name] = true
		}
		return nil
	})
}
