package agent

import (
	"net/http"
	"path/filepath"

	"github.com/kilonova-cloud/kilonova/command/agent/config"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/regions"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/server/external/keystone"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/identity"
	"github.com/kilonova-cloud/kilonova/server/identity/token"
	"github.com/kilonova-cloud/kilonova/server/ui"
	"github.com/kilonova-cloud/kilonova/version"
)

// withDashboard adds the dashboard to the handler of the APIs, if it is enabled.
func (a *agent) withDashboard(auth httpapi.Authenticator, apis http.Handler) http.Handler {
	s := &a.config.Server
	if !s.UI.Enabled {
		return apis
	}
	external, _ := auth.(*keystone.Authenticator)
	services := ui.Services{Identity: external == nil, Image: a.glance == nil, Network: a.neutron == nil,
		Volume: a.cinder == nil, Objects: s.ServesS3()}
	a.http.dashboard = ui.New(ui.Options{API: apis, Tokens: auth, Keystone: external,
		Codes: token.NewAuthenticator(a.server, nil), Policy: a.policy.live, SessionTTL: s.UI.SessionTTL,
		Dir: s.UI.Dir, TrustForwarded: len(s.API.TrustedProxies) > 0,
		Region: a.config.Region, Version: version.Get().Version, Logger: a.logger.Named("ui"), Services: services,
		Others: func() []ui.Region { return otherRegions(a.server.Stale(), services) }}, apis)
	return a.http.dashboard
}

// otherRegions lists a service only if own has it too, because a server forwards only the routes that it has.
func otherRegions(st state.Reader, own ui.Services) (all []ui.Region) {
	for r := range regions.All(st) {
		serves := func(e identity.Endpoint) bool { return r.Paths[e.Type] == e.Path }
		if r.Name != regions.Own(st) {
			all = append(all, ui.Region{Name: r.Name, URL: r.URL, Services: ui.Services{Identity: own.Identity,
				Image: own.Image && serves(identity.Image), Network: own.Network && serves(identity.Network),
				Volume: own.Volume && serves(identity.BlockStorage), Objects: own.Objects}})
		}
	}
	return all
}

// HasDashboard reports whether a link to the dashboard of a server with this binary would work.
func HasDashboard(s *config.Server) bool { return s.UI.Enabled && ui.Built(s.UI.Dir) }

// dashboardBanner returns the lines of a development agent's banner that lead to the dashboard.
func (a *agent) dashboardBanner() string {
	if a.http == nil || !HasDashboard(&a.config.Server) || a.config.Server.Identity.Keystone.AuthURL != "" {
		return ""
	}
	password := devPassword
	if a.password != devPassword { // the output may go to a log
		password = "in " + filepath.Join(a.config.DataDir, devPasswordFile)
	}
	return "The dashboard (this link logs in once; then use admin or demo with the password " + password +
		"):\n\n  " + a.httpURL() + a.http.dashboard.LocalLink("admin", a.password) + "\n\n"
}
