package membership

import (
	"cmp"
	"context"
	"errors"
	"net"
	"sync"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt/gate"
	"github.com/kilonova-cloud/kilonova/internal/wait"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Migration keeps the certificates of a host for live migration and the CAs that it trusts, and lets the sources of
// migrations reach its libvirt.
type Migration struct {
	Member *Member
	Dir    MigrationDir
	HostID structs.HostID
	Names  []string // at which other hosts reach it
	// Listen is the address at which other hosts expect libvirt, and Libvirt returns this host's.
	Listen  string
	Libvirt func() (Libvirt, error)

	mu    sync.Mutex // held by Update
	trust migrationTrust
}

// Libvirt is this host's libvirt driver. Dial connects to its libvirtd, and Permit returns what an arriving guest may
// use.
type Libvirt interface {
	Dial(ctx context.Context) (net.Conn, error)
	Permit(instanceID string) (*gate.Permit, error)
}

// migrationPeriods is the number of periods of Member.Run between two updates. Another host stays trusted that long
// after a migration.
const migrationPeriods = 3

// Run calls Update, and accepts connections, until ctx ends.
func (c *Migration) Run(ctx context.Context) {
	var serving sync.WaitGroup
	defer serving.Wait()
	var listener net.Listener
	logged := ""
	backoff := wait.Backoff{Min: syncPause / 4, Max: syncPeriod}
	for {
		err := c.Update(ctx)
		if err == nil && listener == nil {
			if listener, err = net.Listen("tcp", c.Listen); err == nil {
				serving.Go(func() { c.serve(ctx, listener) })
			}
		}
		pause := migrationPeriods * c.Member.period()
		switch {
		case err == nil:
			logged = ""
			backoff.Reset()
		case errors.Is(err, errNoAnswer) || structs.IsKind(err, structs.KindNotFound) || err.Error() == logged:
			pause = backoff.Next() // Member.Run reports silent servers, and a new host registers soon
		case ctx.Err() == nil:
			logged, pause = err.Error(), backoff.Next()
			c.Member.cfg.Logger.Warn("not ready for live migration, retrying", "error", err)
		}
		if !wait.Sleep(ctx, pause) {
			return
		}
	}
}

// Update renews the certificates if they are due. It then makes the host trust only the hosts that it has a live
// migration with.
func (c *Migration) Update(ctx context.Context) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := c.Dir.CheckOwn(); err != nil {
		return err
	}
	forLibvirt, err1 := c.Dir.libvirt().csr()
	forQEMU, err2 := c.Dir.qemu().csr()
	if err := cmp.Or(err1, err2); err != nil {
		return err
	}
	resp, err := c.ask(ctx, &migrationRequest{HostID: c.HostID, Names: c.Names, Libvirt: forLibvirt, QEMU: forQEMU})
	if err != nil {
		return err
	}
	return c.trust.set(c.Dir, resp)
}

func (c *Migration) ask(ctx context.Context, req *migrationRequest) (*migrationResponse, error) {
	m := c.Member
	servers := m.pool.Rank(m.Servers())
	if m.server != nil {
		servers = []string{m.self}
	}
	refusal := errNoAnswer
	for _, addr := range servers {
		resp, err := call[migrationResponse](ctx, m.pool, addr, "Member.CertifyMigration", req)
		if err == nil {
			return resp, nil
		}
		if !structs.Transient(err) || structs.IsKind(err, structs.KindInternal) {
			refusal = err
		}
	}
	return nil, refusal
}
