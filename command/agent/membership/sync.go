package membership

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/kilonova-cloud/kilonova/command/ca"
	"github.com/kilonova-cloud/kilonova/internal/secretfile"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/admission"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/rpc"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

const (
	callTimeout = 3 * time.Second
	// maxStrangers is the number of addresses from gossip that one attempt tries.
	maxStrangers = 3
	// renewBelow is the remaining part of its lifetime at which a certificate is renewed. A host can
	// be off for that long.
	renewBelow = 2.0 / 3
)

var errNoAnswer = errors.New("no server answers")

type syncRequest struct {
	CSR     []byte `codec:"csr,omitempty"` // asks for a new certificate
	Expires int64  `codec:"exp,omitempty"` // of the caller's certificate, in Unix seconds
}

type syncResponse struct {
	Servers []string `codec:"servers"`
	Serf    string   `codec:"serf"` // address of the answering server
	Keyring keyring  `codec:"keyring"`
	Cert    []byte   `codec:"cert,omitempty"`
	// PeriodMS is the time between the calls of a host. Values below syncPeriod have no effect.
	PeriodMS int64 `codec:"period,omitempty"`
}

// sync asks the servers for news. A client takes the first answer. A server asks all others, because
// any of them may have missed a rotation.
func (m *Member) sync(ctx context.Context) (err error) {
	req := &syncRequest{Expires: m.expiry.expires(CertRPC)}
	if m.server == nil && m.renewalDue() {
		if req.CSR, err = m.cfg.Dir.csr(); err != nil {
			return err
		}
	}
	err = errNoAnswer
	for _, addr := range m.candidates() {
		resp, failed := call[syncResponse](ctx, m.pool, addr, "Member.Sync", req)
		switch {
		case structs.IsKind(failed, structs.KindForbidden):
			return failed
		case failed != nil:
			m.pool.Avoid(addr)
			m.cfg.Logger.Debug("server does not answer", "error", failed)
		default:
			if err = m.apply(addr, resp); err != nil || m.server == nil {
				return err
			}
		}
	}
	return err
}

// candidates returns the addresses for sync. A client tries a few from gossip after the known ones,
// in case all servers have moved. With TLS only a server can answer there.
func (m *Member) candidates() []string {
	known, _ := m.known()
	if m.server != nil {
		if peers := m.peers(); len(peers) > 0 {
			return slices.DeleteFunc(peers, func(a string) bool { return a == m.self })
		}
		return known
	}
	strangers := slices.DeleteFunc(m.Gossiped(), func(a string) bool { return slices.Contains(known, a) })
	return append(m.pool.Rank(known), strangers[:min(len(strangers), maxStrangers)]...)
}

func call[Resp any](ctx context.Context, pool *rpc.Pool, addr, method string, req any) (*Resp, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	return rpc.Call[Resp](ctx, pool, addr, method, req)
}

func (m *Member) apply(from string, resp *syncResponse) error {
	if m.server == nil {
		m.periodMS.Store(resp.PeriodMS)
	}
	err := errors.Join(m.learn(from, resp.Servers), m.follow(resp.Keyring))
	if len(resp.Cert) > 0 {
		err = errors.Join(err, m.renewed(secretfile.Install(m.cfg.Dir.Cert(), resp.Cert)))
	}
	if !slices.Contains(m.Gossiped(), from) {
		_, failed := m.gossip.Load().Join([]string{resp.Serf})
		err = errors.Join(err, failed)
	}
	return err
}

func (m *Member) renewalDue() bool {
	cert := m.expiry.get(CertRPC)
	return m.cfg.Auto && cert != nil && ca.Remaining(cert, time.Now()) < renewBelow &&
		cert.NotAfter.Unix() < m.expiry.expires(CertCA)
}

func (m *Member) renewSelf() error {
	if m.authority == nil || !m.renewalDue() {
		return nil
	}
	return m.renewed(m.certifySelf())
}

// renewed puts a new certificate file to use, unless writing it has failed with err.
func (m *Member) renewed(err error) error {
	if err == nil {
		err = m.cfg.Renewed()
	}
	if err == nil {
		m.cfg.Logger.Info("certificate renewed")
	}
	return err
}

// maySync uses the newest state, so that a host that was deleted before a rotation cannot get the
// new key from a server that lags behind.
func (m *Member) maySync(ctx context.Context, caller rpc.Identity, _ *syncRequest) error {
	if !caller.AnyHost && len(caller.Hosts) == 0 {
		return structs.Errorf(structs.KindForbidden,
			"the agent's certificate names no host (want one from `kilonova tls cert create -client -host-id ID`)")
	}
	r, err := m.server.Read(ctx)
	if err != nil {
		return err
	}
	return admission.CheckKey(r, caller.Key, caller.Hosts...)
}

// rpcSync is Member.Sync. A host that has not registered gets neither keys nor a certificate, because
// operators cannot see or delete it.
func (m *Member) rpcSync(ctx context.Context, req *syncRequest) (*syncResponse, error) {
	g, peers := m.gossip.Load(), m.peers()
	if g == nil || len(peers) == 0 {
		return nil, structs.Errorf(structs.KindUnavailable, "this server is not in a cluster yet")
	}
	resp := &syncResponse{Servers: peers, Serf: g.Addr(), PeriodMS: int64(g.Len()) * 1000 / syncsPerSecond}
	caller := rpc.Caller(ctx)
	if len(caller.Hosts) > 0 {
		h := instances.GetHost(m.server.Stale(), caller.Hosts[0])
		if h == nil {
			return resp, nil
		}
		m.expiry.report(h.Name, req.Expires)
	}
	if ring := m.keyring(); ring.Version > 0 {
		resp.Keyring = ring
	}
	if len(req.CSR) == 0 || m.authority == nil {
		return resp, nil
	}
	csr, err := ca.ParseCSR(req.CSR)
	if err != nil || len(caller.Hosts) == 0 || rpc.Fingerprint(csr.RawSubjectPublicKeyInfo) != caller.Key {
		return nil, structs.Errorf(structs.KindForbidden, "a certificate is renewed only for its own host and key")
	}
	resp.Cert, err = m.certifyHosts(csr, caller.Hosts)
	return resp, err
}
