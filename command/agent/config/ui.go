package config

import "time"

// UI is the ui block within server.
type UI struct {
	// Servers serve the [dashboard](dashboard.md) at `/ui`.
	Enabled bool `hcl:"enabled,optional" default:"true"`
	// Lifetime of a login at the dashboard. It is the same on every server. With an external Keystone,
	// the lifetime of its tokens applies.
	SessionTTL time.Duration `hcl:"session_ttl,optional" default:"12h" min:"1m"`
	// Absolute path of a directory with the dashboard's files, for work on them. They are read for each
	// request.
	Dir string `hcl:"dir,optional" unset:"the built-in files"`
}

// LongestTokenTTL returns how long a token can be valid, and so how long its key is needed.
func (s *Server) LongestTokenTTL() time.Duration {
	if s.UI.Enabled {
		return max(s.TokenTTL, s.UI.SessionTTL)
	}
	return s.TokenTTL
}

func (r *resolver) ui() {
	if dir := r.config.Server.UI.Dir; dir != "" {
		r.absolute("server.ui.dir", dir)
	}
}
