package native

import (
	"cmp"
	"strconv"

	"github.com/kilonova-cloud/kilonova/nomadlike/profile"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/schema"
)

// profileQuery has stale, with which a server without a leader accepts the token.
var profileQuery = schema.Must(`{"type": "object", "additionalProperties": false, "properties": {
	"stale": {"type": "string", "enum": ["true", "false", ""]},
	"seconds": {"type": "string", "pattern": "^[1-9][0-9]{0,2}$"}}}`)

// agentProfile answers with a profile of this agent.
func agentProfile(r *httpapi.Request) (any, error) {
	return profileDocument(profile.Take(r.Context(), profileRequest(r)))
}

// hostProfile answers with a profile of the agent that runs a host.
func hostProfile(r *httpapi.Request) (any, error) {
	h := compute.FindHost(r.Core.Stale(), r.Vars["id"]) // profiles are also needed while there is no leader
	if h == nil {
		return nil, httpapi.NotFound("Host %s could not be found.", r.Vars["id"])
	}
	return profileDocument(r.Core.HostProfile(r.Context(), h.ID, profileRequest(r)))
}

func profileRequest(r *httpapi.Request) *profile.Request {
	seconds, _ := strconv.Atoi(cmp.Or(r.Query().Get("seconds"), "10")) // the schema has checked it
	return &profile.Request{Name: r.Vars["name"], Seconds: seconds}
}

func profileDocument(p *profile.Profile, err error) (any, error) {
	if err != nil {
		return nil, err
	}
	return httpapi.Document{Type: "application/octet-stream", Body: p.Data}, nil
}
