package agent

import (
	"cmp"
	"context"
	"fmt"

	"github.com/kilonova-cloud/kilonova/nomadlike/cluster"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/nomadlike/rpc"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/backup"
	"github.com/kilonova-cloud/kilonova/server/backup/target"
	"github.com/kilonova-cloud/kilonova/server/kept"
	"github.com/kilonova-cloud/kilonova/version"
)

// keepBackups adds the duty for the policies of backups. It waits for newBackups, because a server can
// lead before it has its services.
func (a *agent) keepBackups(cfg *cluster.Config) {
	a.hasBackups = make(chan struct{})
	cfg.Duties = append(cfg.Duties, backgroundDuty("backups", func(ctx context.Context, l cluster.Lead) {
		select {
		case <-a.hasBackups:
			a.backups.Keep(ctx, l)
		case <-ctx.Done():
		}
	}))
	cfg.Duties = append(cfg.Duties, backgroundDuty("kept-disks", func(ctx context.Context, l cluster.Lead) {
		kept.Expire(ctx, l)
	}))
	cfg.Duties = append(cfg.Duties, backgroundDuty("idle-imports", func(ctx context.Context, l cluster.Lead) {
		backup.KeepImports(ctx, l)
	}))
}

// newBackups creates the service. It does not reach the targets, because a server must start without them.
func (a *agent) newBackups() error {
	conf := &a.config.Server.Backup
	all := conf.TargetOptions()
	targets := &backup.Targets{Default: conf.DefaultTarget, ServerID: a.server.ID(), Peers: a.otherServers,
		Pool: a.pool}
	if conf.Local {
		local, err := a.config.OpenLocalBackupTarget()
		if err != nil {
			return err
		}
		all, targets.Default = append(all, local), cmp.Or(targets.Default, local.Name)
		targets.Local = local.Name
	}
	for _, o := range all {
		t, err := target.New(o)
		if err != nil {
			return fmt.Errorf("backup target %s: %w", o.Name, err)
		}
		targets.Own = append(targets.Own, t)
	}
	o := backup.Options{Targets: targets, Hosts: a.server, Rate: int64(conf.BandwidthMiB) << 20,
		Logger: a.logger.Named("backups"), Cloud: backup.Cloud{Objects: a.objects.Load(), Images: a.images.Stores,
			Keys: a.readKeys, Version: version.Get().Version}}
	if conf.QuotaGiB >= 0 {
		o.Quota = new(int64(conf.QuotaGiB) << 30)
	}
	a.backups = backup.New(a.server, o)
	a.backups.Register(a.rpc)
	for _, method := range backup.HostMethods {
		cluster.AllowHost(a.server, method, func(r *backups.Request) structs.HostID { return r.HostID })
	}
	a.newKept()
	close(a.hasBackups)
	return nil
}

// newKept creates the service of kept disks, and lets the hosts of volumes call it.
func (a *agent) newKept() {
	a.kept = kept.New(a.server, a.server, a.logger.Named("kept-disks"))
	rpc.Handle(a.rpc, backups.MethodKept, rpc.AnyAgent, a.kept.Serve)
	cluster.AllowHost(a.server, backups.MethodKept, func(r *backups.KeptRequest) structs.HostID { return r.HostID })
}

// otherServers returns the RPC addresses of this server's Raft peers.
func (a *agent) otherServers() (addresses []string) {
	for _, p := range a.server.AllPeers() {
		if p.ID != a.server.ID() {
			addresses = append(addresses, p.Addr)
		}
	}
	return addresses
}
