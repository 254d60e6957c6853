package agent

import (
	"context"
	"net"
	"slices"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/cluster"
	"github.com/kilonova-cloud/kilonova/nomadlike/federation"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/inventory"
	"github.com/kilonova-cloud/kilonova/server/region"
	"github.com/kilonova-cloud/kilonova/version"
)

// keepRegions adds the leader's duty in a federation. Duties start after newFederation.
func (a *agent) keepRegions(cfg *cluster.Config) {
	cfg.Duties = append(cfg.Duties, backgroundDuty("regions", func(ctx context.Context, l cluster.Lead) {
		a.regions.Lead(ctx, l)
	}))
	cfg.Duties = append(cfg.Duties, backgroundDuty("pointers", func(ctx context.Context, l cluster.Lead) {
		a.link.KeepPointers(ctx, l)
	}))
}

// newFederation lets other regions call this server.
func (a *agent) newFederation() {
	c := a.config
	cfg := federation.Config{Name: c.Name, Region: c.Region, Version: version.Get().Version, RPCAddr: a.rpcAddr,
		GossipBind: c.WAN.Bind, GossipAdvertise: serfAdvertise(c.WAN), Paths: map[string]string{},
		Keystone: c.Server.Identity.Keystone.AuthURL != "", MaxAge: c.Server.MaxIdentityAge, TLS: a.tls,
		Logger: a.logger, ProjectDeleted: a.logResources, HasResources: hasResources}
	if c.Advertise.WAN != "" {
		_, port, _ := net.SplitHostPort(a.rpcAddr)
		cfg.RPCAddr = net.JoinHostPort(c.Advertise.WAN, port)
	}
	for _, e := range a.endpoints() {
		cfg.Paths[e.Type] = e.Path
	}
	a.regions = federation.New(cfg, a.server)
	a.regions.Register(a.rpc, a.pool)
	a.link = region.NewLink(a.server, a.regions, a.logger.Named("http"))
	a.link.ServeBlobs(a.openImageData)
}

// logResources logs what a project had in this region when another region deleted it.
func (a *agent) logResources(before state.Reader, project structs.ProjectID) {
	for _, g := range inventory.OfProject(before, project) {
		var ids []string
		for _, r := range g.Resources {
			ids = append(ids, r.ID)
		}
		a.logger.Named("regions").Warn("resources of a deleted project", "project", project, "kind", g.Kind,
			"fate", g.Fate, "count", g.Count, "ids", ids)
	}
}

func hasResources(st state.Reader, project structs.ProjectID) bool {
	return slices.ContainsFunc(inventory.OfProject(st, project), func(g api.ResourceGroup) bool {
		return g.Kind != "security-group" || g.Count > 1 // every project gets a default group
	})
}
