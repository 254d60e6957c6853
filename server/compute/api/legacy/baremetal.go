package legacy

import (
	"cmp"
	"net/http"
	"strconv"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/compute/api/request"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// baremetalRoutes returns the routes of bare metal nodes, which are the hosts of bare metal. Requests
// that change nodes get Nova's 400.
func (s *service) baremetalRoutes() []httpapi.Route {
	const nodes, node, action = "/os-baremetal-nodes", "/os-baremetal-nodes/{id}", "/os-baremetal-nodes/{id}/action"
	rule := func(verb string) *policy.Rule { return httpapi.Admin("os_compute_api:os-baremetal-nodes:" + verb) }
	instead := func(command string) httpapi.Handler {
		return func(*httpapi.Request) (any, error) {
			return nil, httpapi.BadRequest(
				"Command not supported. Please use Ironic command %s to perform this action.", command)
		}
	}
	anyone := httpapi.Authenticated("os_compute_api:os-baremetal-nodes")
	return until(lastProxy, []httpapi.Route{
		{Method: http.MethodGet, Path: nodes, Rule: rule("list"), Query: request.NoQuery, Handler: s.listNodes},
		{Method: http.MethodGet, Path: node, Rule: rule("show"), Query: request.NoQuery, Handler: s.showNode},
		{Method: http.MethodPost, Path: nodes, Rule: anyone, Handler: instead("node-create")},
		{Method: http.MethodDelete, Path: node, Rule: anyone, Handler: instead("node-delete")},
		{Method: http.MethodPost, Path: action, Action: "add_interface", Rule: anyone, Handler: instead("port-create")},
		{Method: http.MethodPost, Path: action, Action: "remove_interface", Rule: anyone,
			Handler: instead("port-delete")},
	})
}

// nodeView returns a node as the list has it: like Nova's, without interfaces.
func nodeView(h *instances.Host) map[string]any {
	return map[string]any{"id": h.ID, "host": "IRONIC MANAGED", "interfaces": []any{},
		"task_state": cmp.Or(h.Attributes[instances.AttributeProvisionState], "enroll"),
		"cpus":       strconv.FormatInt(h.Total.VCPUs, 10), "memory_mb": strconv.FormatInt(h.Total.MemoryMiB, 10),
		"disk_gb": strconv.FormatInt(h.Total.DiskGiB, 10)}
}

func (s *service) listNodes(r *httpapi.Request) (any, error) {
	rd, err := r.Core.Read(r.Context())
	if err != nil {
		return nil, err
	}
	nodes := []map[string]any{}
	for h := range instances.Hosts(rd) {
		if h.BareMetal() {
			nodes = append(nodes, nodeView(h))
		}
	}
	return map[string]any{"nodes": nodes}, nil
}

func (s *service) showNode(r *httpapi.Request) (any, error) {
	rd, err := r.Core.Read(r.Context())
	if err != nil {
		return nil, err
	}
	h := instances.GetHost(rd, structs.HostID(r.Vars["id"]))
	if h == nil || !h.BareMetal() {
		return nil, httpapi.NotFound("Node %s could not be found.", r.Vars["id"])
	}
	node := nodeView(h)
	node["instance_uuid"] = nil
	for claim := range instances.ClaimsOnHost(rd, h.ID) {
		node["instance_uuid"] = claim.InstanceID
	}
	if a := networks.GetAgent(rd, h.ID); a != nil && a.MAC != "" {
		node["interfaces"] = []any{map[string]string{"address": a.MAC}}
	}
	return map[string]any{"node": node}, nil
}
