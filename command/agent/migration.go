package agent

import (
	"cmp"
	"context"
	"encoding/json"
	"net"
	"net/url"
	"slices"
	"strconv"

	"github.com/kilonova-cloud/kilonova/command/agent/firewall"
	"github.com/kilonova-cloud/kilonova/command/agent/membership"
	"github.com/kilonova-cloud/kilonova/drivers/libvirt"
	"github.com/kilonova-cloud/kilonova/drivers/libvirt/gate"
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
	var plugin struct {
		URI     string `json:"uri"`
		Socket  string `json:"socket"`
		Inbound string `json:"live_migration_inbound_addr"`
	}
	_ = json.Unmarshal(a.config.Plugin("libvirt").Config, &plugin) // the driver reports mistakes
	if uri, err := url.Parse(plugin.URI); err == nil {
		plugin.Socket = cmp.Or(plugin.Socket, uri.Query().Get("socket"))
	}
	own, _, _ := net.SplitHostPort(a.rpcAddr)
	bind := a.config.BindAddr
	if plugin.Inbound != "" {
		bind = ""
	}
	a.migration = &membership.Migration{Member: a.member, Dir: membership.MigrationDir(dir), HostID: host,
		Names:   slices.Compact([]string{own, cmp.Or(plugin.Inbound, own)}),
		Listen:  net.JoinHostPort(bind, strconv.Itoa(firewall.Libvirt.First)),
		Permits: a.migrationPermit,
		Dial: func(ctx context.Context) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "unix", cmp.Or(plugin.Socket, libvirt.Socket()))
		}}
	a.goRun(func() { a.migration.Run(ctx) })
}

// migrationPermit is gate.Permits. It asks for the driver's settings each time, because a reload can change them.
func (a *agent) migrationPermit(instanceID string) (*gate.Permit, error) {
	c, err := libvirt.ParseConfig(&driver.Configuration{Settings: a.drivers.drivers[""].Settings(),
		DataDir: driverDir(a.config, a.drivers.name)})
	if err != nil {
		return nil, err
	}
	return c.Permit(instanceID)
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
