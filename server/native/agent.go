package native

import (
	"net/http"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/body"
)

func (s *service) self(r *httpapi.Request) (any, error) {
	c := r.Core.Cluster()
	v := api.Self{ServerID: string(c.ServerID), Region: c.Region, Version: s.opts.Version, Leader: c.IsLeader,
		LeaderID: string(c.LeaderID), LeaderAddr: c.LeaderAddr,
		AppliedIndex: c.AppliedIndex, CommitIndex: c.CommitIndex, LastContactMS: c.LastContactMS, Stats: c.Stats,
		Duties: []api.Duty{}}
	for _, d := range c.Duties {
		v.Duties = append(v.Duties, api.Duty{Name: d.Name, Running: d.Running, Runs: d.Runs, LastError: d.LastErr})
	}
	return v, nil
}

func members(r *httpapi.Request) (any, error) { return viewMembers(r.Core.Members()), nil }

func viewMembers(all []nomadlike.Member) any {
	out := []api.Member{}
	for _, m := range all {
		out = append(out, api.Member{Name: m.Name, Addr: m.Addr, Role: m.Role, Status: m.Status, Tags: m.Tags})
	}
	return map[string]any{"members": out}
}

func forceLeave(r *httpapi.Request) (any, error) { return nil, r.Core.ForceLeave(r.Vars["name"]) }

// health answers load balancers with 200 or 503. It needs no token, so the answer has no details
// about the cluster.
func health(r *httpapi.Request) (any, error) {
	if err := r.Core.Health(r.Context()); err != nil {
		return httpapi.Reply{Status: http.StatusServiceUnavailable,
			Body: map[string]any{"healthy": false, "message": err.Error()}}, nil
	}
	return map[string]any{"healthy": true, "message": "ok"}, nil
}

func join(r *httpapi.Request) (any, error) {
	var req struct {
		Addresses []string `json:"addresses"`
	}
	if err := body.Unmarshal(r.Body, &req); err != nil {
		return nil, httpapi.BadRequest("invalid addresses (want a list of host:port)")
	}
	n, err := r.Core.Join(req.Addresses)
	if err != nil && n == 0 {
		return nil, structs.Errorf(structs.KindUnavailable, "no server at these addresses could be joined: %w", err)
	}
	return map[string]int{"joined": n}, nil
}

func leader(r *httpapi.Request) (any, error) {
	c := r.Core.Cluster()
	if c.LeaderID == "" {
		return nil, structs.Errorf(structs.KindUnavailable, "there is no leader")
	}
	return api.Leader{ID: string(c.LeaderID), Addr: c.LeaderAddr}, nil
}

// statusPeers returns the addresses of the Raft peers.
func statusPeers(r *httpapi.Request) (any, error) {
	out := []string{}
	for _, p := range r.Core.Cluster().Peers {
		out = append(out, p.Addr)
	}
	return map[string]any{"peers": out}, nil
}
