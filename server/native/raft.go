package native

import (
	"cmp"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
)

func viewPeers(r *httpapi.Request, all []nomadlike.PeerStatus) any {
	c := r.Core.Cluster()
	gossiped := map[string]string{} // names by id, for servers that do not answer
	for _, m := range r.Core.Members() {
		gossiped[m.Tags["id"]] = m.Name
	}
	out := []api.Peer{}
	for _, p := range all {
		v := api.Peer{ID: string(p.ID), Addr: p.Addr, Voter: p.Voter, Leader: p.Leader, Health: "unreachable"}
		v.Name = gossiped[v.ID]
		if a := p.Answer; a != nil {
			v.Name, v.Health, v.AppliedIndex = a.Name, cmp.Or(a.Problem, "ok"), a.Applied
			v.CheckIndex, v.CheckHash, v.RootKey = a.Check.Index, a.Check.Hash, a.RootKey
			v.Images = string(a.Images)
			v.Format = a.Format
		}
		out = append(out, v)
	}
	return map[string]any{"peers": out, "applied_index": c.AppliedIndex, "commit_index": c.CommitIndex,
		"format": settings.GetClusterSettings(r.Core.Stale()).Format}
}

func raftPeers(r *httpapi.Request) (any, error) { return viewPeers(r, r.Core.Survey(r.Context())), nil }

func removePeer(r *httpapi.Request) (any, error) {
	return nil, r.Core.RemovePeer(r.Context(), structs.ServerID(r.Vars["id"]), flag(r, "force"))
}

func transferLeadership(r *httpapi.Request) (any, error) {
	if err := r.Core.TransferLeadership(r.Context()); err != nil {
		return nil, err
	}
	if _, err := r.Core.Read(r.Context()); err != nil { // waits for the new leader
		return nil, err
	}
	return leader(r)
}

func checkState(r *httpapi.Request) (any, error) {
	all, err := r.Core.CheckState(r.Context())
	return viewPeers(r, all), err
}

func rotateRootKey(r *httpapi.Request) (any, error) {
	all, err := r.Core.RotateRootKey(r.Context())
	return viewPeers(r, all), err
}
