package membership

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"time"
	"uuid"

	"github.com/kilonova-cloud/kilonova/command/ca"
	"github.com/kilonova-cloud/kilonova/internal/secretfile"
	"github.com/kilonova-cloud/kilonova/internal/wait"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/admission"
	"github.com/kilonova-cloud/kilonova/nomadlike/rpc"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// maxHosts limits the simulated hosts in a certificate, which must fit into a TLS handshake.
const maxHosts = 2048

type joinRequest struct {
	TokenID string           `codec:"token"`
	Secret  string           `codec:"secret"`
	Region  string           `codec:"region"`
	Server  bool             `codec:"server"`
	Hosts   []admission.Host `codec:"hosts"`
	CSR     []byte           `codec:"csr"`
}

type joinResponse struct {
	CA      []byte   `codec:"ca"`
	CAKey   []byte   `codec:"cakey,omitempty"` // for a server, which then certifies itself
	Cert    []byte   `codec:"cert,omitempty"`  // for a client
	Keyring keyring  `codec:"keyring"`
	Servers []string `codec:"servers"`
}

// Join sends a join token to a server, and stores the credentials, gossip keys and server addresses
// from the answer. It retries until a server accepts or refuses the token, or ctx ends.
func Join(ctx context.Context, cfg Config, t *Token, hosts []admission.Host) error {
	csr, err := cfg.Dir.csr()
	if err != nil {
		return err
	}
	req := &joinRequest{TokenID: t.ID, Secret: t.Secret, Region: cfg.Region, Server: cfg.Server, Hosts: hosts, CSR: csr}
	var last error
	backoff := wait.Backoff{Min: time.Second, Max: 30 * time.Second}
	for {
		for _, addr := range t.Servers {
			resp, err := rpc.Join[joinResponse](ctx, addr, t.Pin, req)
			if err == nil {
				cfg.Logger.Info("joined the cluster", "server", addr)
				return resp.save(cfg.Dir)
			}
			if !structs.IsKind(err, structs.KindUnavailable) && !structs.IsKind(err, structs.KindTimeout) {
				return fmt.Errorf("server %s refuses this agent: %w", addr, err)
			}
			cfg.Logger.Warn("cannot join with the token, retrying", "error", err)
			if last == nil || ctx.Err() == nil {
				last = err
			}
		}
		if !backoff.Sleep(ctx) {
			return fmt.Errorf("no server answers (want its port for RPC open to this machine): %w", last)
		}
	}
}

func (r *joinResponse) save(d Dir) error {
	path, credential := d.Cert(), r.Cert
	if len(r.CAKey) > 0 {
		path, credential = d.CAKey(), r.CAKey
	}
	if err := errors.Join(secretfile.Install(path, credential), writeJSON(d.Keyring(), r.Keyring),
		writeJSON(d.servers(), r.Servers)); err != nil {
		return err
	}
	return secretfile.Install(d.CA(), r.CA)
}

func (r *joinRequest) validate(region string) error {
	if r.Region != region {
		return fmt.Errorf("invalid region %.64q (want -region %s)", r.Region, region)
	}
	if len(r.Hosts) > maxHosts {
		return fmt.Errorf("too many hosts (want at most %d)", maxHosts)
	}
	for _, h := range r.Hosts {
		if id, err := uuid.Parse(string(h.ID)); err != nil || id.String() != string(h.ID) || h.Name == "" {
			return fmt.Errorf("invalid host %.64q (want a UUID in lower case, and a name)", h.ID)
		}
	}
	return nil
}

// rpcJoin serves callers that have no certificate.
func (m *Member) rpcJoin(ctx context.Context, req *joinRequest) (*joinResponse, error) {
	csr, err := ca.ParseCSR(req.CSR)
	if err == nil {
		err = req.validate(m.cfg.Region)
	}
	if err != nil {
		return nil, structs.Errorf(structs.KindInvalid, "%w", err)
	}
	r, err := m.server.Read(ctx)
	if err != nil {
		return nil, err
	}
	join := &admission.JoinRequest{TokenID: req.TokenID, Hash: rpc.Fingerprint([]byte(req.Secret)), Server: req.Server,
		Hosts: req.Hosts, Key: rpc.Fingerprint(csr.RawSubjectPublicKeyInfo), Now: structs.TimeOf(time.Now())}
	if err := join.Check(r); err != nil { // callers without a token must not fill the log
		return nil, err
	}
	if _, err := admission.Join.Propose(ctx, m.server, join); err != nil {
		return nil, err
	}
	m.cfg.Logger.Info("agent admitted", "token_id", req.TokenID, "server", req.Server, "hosts", len(req.Hosts))
	resp := &joinResponse{CA: m.authority.pair.Certificate, Keyring: m.keyring(), Servers: m.peers()}
	if req.Server {
		resp.CAKey = m.authority.pair.Key
		return resp, nil
	}
	var ids []structs.HostID
	for _, h := range req.Hosts {
		ids = append(ids, h.ID)
	}
	resp.Cert, err = m.certifyHosts(csr, ids)
	return resp, err
}

func (m *Member) certifyHosts(csr *x509.CertificateRequest, hosts []structs.HostID) ([]byte, error) {
	r := ca.Request{Roles: []ca.Role{ca.Client}, Region: m.cfg.Region, Lifetime: m.cfg.Lifetime}
	for _, id := range hosts {
		r.URIs = append(r.URIs, rpc.HostURI(id))
	}
	return m.authority.Sign(csr, r)
}
