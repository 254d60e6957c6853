package agent

import (
	"cmp"
	"context"
	"net"
	"slices"
	"strconv"

	"github.com/kilonova-cloud/kilonova/command/agent/firewall"
	"github.com/kilonova-cloud/kilonova/command/agent/membership"
	"github.com/kilonova-cloud/kilonova/drivers/libvirt"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// keepMigrationCertificates keeps the certificates of live migration and accepts migrations, if the configuration asks
// for that.
func (a *agent) keepMigrationCertificates(ctx context.Context, host structs.HostID) {
	dir := a.config.Client.MigrationPKIDir
	if dir == "" {
		return
	}
	if !a.config.TLS.Auto {
		a.logger.Error("no certificates for live migration: client.migration_pki_dir needs tls.auto")
		return
	}
	inbound := ""
	if c, err := a.libvirtConfig(); err == nil { // the driver reports mistakes
		inbound = c.MigrationAddress
	}
	own, _, _ := net.SplitHostPort(a.rpcAddr)
	bind := a.config.BindAddr
	if inbound != "" {
		bind = ""
	}
	a.migration = &membership.Migration{Member: a.member, Dir: membership.MigrationDir(dir), HostID: host,
		Names:   slices.Compact([]string{own, cmp.Or(inbound, own)}),
		Listen:  net.JoinHostPort(bind, strconv.Itoa(firewall.Libvirt.First)),
		Libvirt: func() (membership.Libvirt, error) { return a.libvirtConfig() }}
	a.goRun(func() { a.migration.Run(ctx) })
}

// libvirtConfig returns the driver's present settings, which a reload can change.
func (a *agent) libvirtConfig() (*libvirt.Config, error) {
	return libvirt.ParseConfig(&driver.Configuration{Settings: a.drivers.drivers[""].Settings(),
		DataDir: driverDir(a.config, a.drivers.name)})
}

// trustMigrationPeers is client.Config.TrustPeers. After a failure the migration may still work, as it does over SSH.
func (a *agent) trustMigrationPeers(ctx context.Context) {
	if a.migration == nil {
		return
	}
	if err := a.migration.Update(ctx); err != nil {
		a.logger.Warn("cannot update the certificates for a live migration", "error", err)
	}
}
