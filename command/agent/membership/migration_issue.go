package membership

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/kilonova-cloud/kilonova/command/ca"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// The source of a live migration starts a guest on its destination. So the hosts share no CA for that. Each has its
// own for each end of a connection, and trusts that of another host only while a guest moves between the two. QEMU has
// further ones: a guest that breaks out must not be able to log in to a libvirtd.

// migrationCA begins the names of these CAs.
const migrationCA = "migration "

// maxNames limits the addresses of a host's certificates.
const maxNames = 4

// ends has the ends of a connection in the order of issued.Certs.
var ends = [2]ca.End{ca.Connecting, ca.Accepting}

type migrationRequest struct {
	HostID  structs.HostID `codec:"h"`
	Names   []string       `codec:"n"`
	Libvirt []byte         `codec:"l"` // CSR
	QEMU    []byte         `codec:"q"`
}

// issued has what one program on a host needs, in DER.
type issued struct {
	Certs [2][]byte `codec:"certs"`
	// Trusted has the CAs of Certs, and then those of other hosts.
	Trusted [][]byte `codec:"ca"`
}

type migrationResponse struct {
	Libvirt issued `codec:"l"`
	QEMU    issued `codec:"q"`
	// Sources has the host that each arriving instance comes from.
	Sources map[structs.InstanceID]structs.HostID `codec:"s"`
}

// party is a host at one end of a connection.
type party struct {
	host structs.HostID
	end  ca.End
}

// caName returns the name of the CA that signs the party's certificate for a program.
func (p party) caName(program string) string {
	return fmt.Sprintf("%s%s %d %s", migrationCA, program, p.end, p.host)
}

// migrationPeers returns the other parties of a host's live migrations, sorted, and migrationResponse.Sources.
func migrationPeers(r state.Reader, host structs.HostID) (peers []party, _ map[structs.InstanceID]structs.HostID) {
	sources := map[structs.InstanceID]structs.HostID{}
	for c := range instances.ClaimsOnHost(r, host) {
		ins := instances.GetInstance(r, c.InstanceID)
		if ins == nil {
			continue
		}
		switch m := instances.OpenMigration(r, ins); {
		case !m.Open() || m.Type != instances.MigrationLive || m.DestID == "":
		case m.DestID == host:
			peers = append(peers, party{m.SourceID, ca.Connecting})
			sources[ins.ID] = m.SourceID
		case m.SourceID == host:
			peers = append(peers, party{m.DestID, ca.Accepting})
		}
	}
	slices.SortFunc(peers, func(a, b party) int {
		return cmp.Or(cmp.Compare(a.host, b.host), cmp.Compare(a.end, b.end))
	})
	return slices.Compact(peers), sources
}

// rpcCertifyMigration is Member.CertifyMigration. As in rpcSync, the host must be registered.
func (m *Member) rpcCertifyMigration(ctx context.Context, req *migrationRequest) (*migrationResponse, error) {
	r, err := m.server.Read(ctx)
	switch {
	case err != nil:
		return nil, err
	case instances.GetHost(r, req.HostID) == nil:
		return nil, structs.Errorf(structs.KindNotFound, "host %s is not registered", req.HostID)
	case len(req.Names) == 0 || len(req.Names) > maxNames:
		return nil, structs.Errorf(structs.KindInvalid, "a host has 1 to %d addresses for migrations", maxNames)
	}
	peers, sources := migrationPeers(r, req.HostID)
	forLibvirt, err1 := m.issue("libvirt", req, req.Libvirt, peers)
	forQEMU, err2 := m.issue("qemu", req, req.QEMU, peers)
	return &migrationResponse{forLibvirt, forQEMU, sources}, cmp.Or(err1, err2)
}

func (m *Member) issue(program string, req *migrationRequest, der []byte, peers []party) (out issued, _ error) {
	csr, err := ca.ParseCSR(der)
	if err != nil {
		return out, structs.Errorf(structs.KindInvalid, "%w", err)
	}
	for i, p := range append([]party{{req.HostID, ends[0]}, {req.HostID, ends[1]}}, peers...) {
		authority, err := m.authority.Derive(p.caName(program))
		if err == nil && i < len(ends) {
			out.Certs[i], err = authority.SignEnd(p.end, string(p.host), csr, req.Names, m.cfg.Lifetime)
		}
		if err != nil {
			return out, err
		}
		out.Trusted = append(out.Trusted, authority.Certificate().Raw)
	}
	return out, nil
}
