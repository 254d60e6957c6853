package agent

import (
	"encoding/json"
	"net/http"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/command/agent/config"
)

// withIndex answers GET / with the APIs that the server has. It needs no token.
func withIndex(s *config.Server, next http.Handler) http.Handler {
	var index api.Index
	add := func(served bool, name, path string) {
		if served {
			index.APIs = append(index.APIs, api.API{Name: name, Path: path})
		}
	}
	add(true, "compute", "/compute/v2.1")
	add(s.Identity.Mode == "builtin", "identity", "/identity/v3")
	add(s.Image.Mode == "builtin", "image", "/image")
	add(s.Network.Mode == "builtin", "network", "/network")
	add(true, "placement", "/placement")
	add(s.Volume.Mode == "builtin", "block-storage", "/volume/v3")
	add(true, "kilonova", "/v1")
	add(s.ServesEC2(), "ec2", "/")
	add(s.ServesS3(), "s3", "/")
	add(HasDashboard(s), "dashboard", "/ui/")
	if s.ServesEC2() || s.ServesS3() {
		index.AWSRegion = s.AWSRegion
	}
	body, _ := json.Marshal(index) // of strings
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/" || r.Method != http.MethodGet && r.Method != http.MethodHead {
			next.ServeHTTP(w, r)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		_, _ = w.Write(body) // the client has gone
	})
}
