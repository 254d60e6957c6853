package native

import (
	"net/http"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/body"
)

type selfView struct {
	ServerID      string            `json:"server_id"`
	Region        string            `json:"region"`
	Version       string            `json:"version"`
	Leader        bool              `json:"leader"`
	LeaderID      string            `json:"leader_id"`
	LeaderAddr    string            `json:"leader_addr"`
	AppliedIndex  uint64            `json:"applied_index"`
	CommitIndex   uint64            `json:"commit_index"`
	LastContactMS int64             `json:"last_contact_ms"`
	Stats         map[string]string `json:"stats"`
	Duties        []dutyView        `json:"duties"`
}

type dutyView struct {
	Name      string `json:"name"`
	Running   bool   `json:"running"`
	Runs      uint64 `json:"runs"`
	LastError string `json:"last_error"`
}

type memberView struct {
	Name   string            `json:"name"`
	Addr   string            `json:"addr"`
	Role   string            `json:"role"`
	Status string            `json:"status"`
	Tags   map[string]string `json:"tags"`
}

func (s *service) self(r *httpapi.Request) (any, error) {
	c := r.Core.Cluster()
	v := selfView{ServerID: string(c.ServerID), Region: c.Region, Version: s.opts.Version, Leader: c.IsLeader,
		LeaderID: string(c.LeaderID), LeaderAddr: c.LeaderAddr,
		AppliedIndex: c.AppliedIndex, CommitIndex: c.CommitIndex, LastContactMS: c.LastContactMS, Stats: c.Stats,
		Duties: []dutyView{}}
	for _, d := range c.Duties {
		v.Duties = append(v.Duties, dutyView{d.Name, d.Running, d.Runs, d.LastErr})
	}
	return v, nil
}

func members(r *httpapi.Request) (any, error) {
	out := []memberView{}
	for _, m := range r.Core.Members() {
		out = append(out, memberView{m.Name, m.Addr, m.Role, m.Status, m.Tags})
	}
	return map[string]any{"members": out}, nil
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
	return map[string]string{"id": string(c.LeaderID), "addr": c.LeaderAddr}, nil
}

// statusPeers returns the addresses of the Raft peers.
func statusPeers(r *httpapi.Request) (any, error) {
	out := []string{}
	for _, p := range r.Core.Cluster().Peers {
		out = append(out, p.Addr)
	}
	return map[string]any{"peers": out}, nil
}
