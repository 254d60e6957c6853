package native

import (
	"net/http"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

func (s *service) serverRoutes() []httpapi.Route {
	get, admin := http.MethodGet, httpapi.Admin
	return []httpapi.Route{
		{Method: get, Path: "/agent/self", Rule: admin("kilonova:agent:show"), Handler: s.self,
			Doc: doc("getAgent", "Show the server that answers", api.Self{})},
		{Method: get, Path: "/agent/members", Rule: admin("kilonova:agent:members"), Handler: members,
			Doc: doc("listMembers", "List the agents in the gossip pool", listOf[api.Member]("members"))},
		{Method: http.MethodDelete, Path: "/agent/members/{name}", Rule: admin("kilonova:agent:force_leave"),
			Status: http.StatusNoContent, Handler: forceLeave,
			Doc: doc("removeMember", "Remove an agent that has failed or left", nil)},
		{Method: get, Path: "/agent/health", Rule: httpapi.Anyone, Handler: health,
			Doc: healthDoc},
		{Method: get, Path: "/agent/pprof/{name}", Rule: admin("kilonova:agent:profile"), Query: profileQuery,
			Handler: agentProfile, Raw: true,
			Doc: doc("getAgentProfile", "Take a profile of the server", binary)},
		{Method: http.MethodPost, Path: "/agent/coverage", Rule: admin("kilonova:agent:coverage"),
			Handler: takeCoverage,
			Doc:     doc("takeCoverage", "Take and clear the code coverage", httpapi.Media("application/x-tar"))},
		{Method: http.MethodPut, Path: "/agent/join", Rule: admin("kilonova:agent:join"), Body: joinSchema,
			Handler: join,
			Doc:     doc("joinAgents", "Make the server join other agents", fields{"joined": 0})},
		{Method: get, Path: "/status/leader", Rule: admin("kilonova:status:show"), Handler: leader,
			Doc: doc("getLeader", "Show the leader", api.Leader{})},
		{Method: get, Path: "/status/peers", Rule: admin("kilonova:status:show"), Handler: statusPeers,
			Doc: doc("listPeerAddresses", "List the addresses of the Raft peers", listOf[string]("peers"))},
		{Method: get, Path: "/operator/raft/peers", Rule: admin("kilonova:operator:raft:show"), Handler: raftPeers,
			Doc: doc("listPeers", "Ask each Raft peer for its health", peersAnswer)},
		{Method: http.MethodDelete, Path: "/operator/raft/peers/{id}", Rule: admin("kilonova:operator:raft:remove"),
			Query: forceQuery, Status: http.StatusNoContent, Handler: removePeer,
			Doc: doc("removePeer", "Remove a lost server from Raft", nil)},
		{Method: http.MethodPost, Path: "/operator/raft/transfer-leadership",
			Rule: admin("kilonova:operator:raft:transfer"), Handler: transferLeadership,
			Doc: doc("transferLeadership", "Make another voter the leader", api.Leader{})},
		{Method: http.MethodPost, Path: "/operator/raft/check", Rule: admin("kilonova:operator:raft:check"),
			Handler: checkState,
			Doc:     doc("checkState", "Make all servers compare their states", peersAnswer)},
		{Method: http.MethodPost, Path: "/operator/root-key/rotate", Rule: admin("kilonova:operator:root_key:rotate"),
			Handler: rotateRootKey,
			Doc:     doc("rotateRootKey", "Replace the key of logs and snapshots", peersAnswer)},
		{Method: http.MethodPost, Path: "/operator/clock/accept", Rule: admin("kilonova:operator:clock:accept"),
			Handler: acceptClock,
			Doc:     doc("acceptClock", "Declare the clock right after a step", api.Clock{})},
		{Method: get, Path: "/operator/lost-objects", Rule: admin("kilonova:operator:lost_objects"),
			Handler: s.lostObjects,
			Doc:     doc("listLostObjects", "List the objects whose data is lost", listOf[api.LostObject]("objects"))},
		{Method: get, Path: "/operator/snapshot", Rule: admin("kilonova:operator:snapshot:save"),
			Handler: s.saveSnapshot, Raw: true, Audited: true,
			Doc: doc("saveSnapshot", "Save the state and the keys", binary).WithHeaders(passphraseHeader)},
		{Method: http.MethodPut, Path: "/operator/snapshot", Rule: ruleRestoreState,
			Query: restoreQuery, Handler: s.restoreSnapshot, Raw: true,
			Doc: restoreSnapshotDoc},
	}
}

func (s *service) hostRoutes() []httpapi.Route {
	get, admin := http.MethodGet, httpapi.Admin
	return []httpapi.Route{
		{Method: get, Path: "/hosts", Rule: admin("kilonova:hosts:list"), Query: hostsQuery, Handler: listHosts,
			Doc: doc("listHosts", "List the hosts", pageOrColumns[hostView, api.HostRow]("hosts"))},
		{Method: get, Path: "/hosts/{id}", Rule: admin("kilonova:hosts:show"), Query: showQuery, Handler: showHost,
			Doc: doc("getHost", "Show a host by its id or name", hostView{})},
		{Method: http.MethodDelete, Path: "/hosts/{id}", Rule: admin("kilonova:hosts:delete"), Query: forceQuery,
			Status: http.StatusNoContent, Handler: deleteHost,
			Doc: doc("deleteHost", "Remove the record of a lost host", nil)},
		{Method: http.MethodPut, Path: "/hosts/{id}/fence", Rule: admin("kilonova:hosts:fence"), Body: fenceSchema,
			Handler: s.fenceHost,
			Doc:     doc("fenceHost", "Power a host off, or state that it is off", hostView{})},
		{Method: get, Path: "/hosts/{id}/pprof/{name}", Rule: admin("kilonova:hosts:profile"), Query: profileQuery,
			Handler: hostProfile,
			Doc:     doc("getHostProfile", "Take a profile of a host's agent", binary)},
		{Method: get, Path: "/orphans", Rule: admin("kilonova:orphans:list"), Query: showQuery, Handler: listOrphans,
			Doc: doc("listOrphans", "List the guests that the cluster does not know", listOf[api.Orphan]("orphans"))},
		{Method: http.MethodPut, Path: "/hosts/{id}/orphans/{instance}/adopt", Rule: admin("kilonova:orphans:adopt"),
			Body: adoptSchema, Handler: adoptOrphan,
			Doc: doc("adoptOrphan", "Make an instance for an orphan", fields{"instance_id": ""})},
		{Method: http.MethodDelete, Path: "/hosts/{id}/orphans/{instance}", Rule: admin("kilonova:orphans:remove"),
			Status: http.StatusAccepted, Handler: removeOrphan,
			Doc: doc("removeOrphan", "Destroy an orphan with its disks", nil)},
	}
}

func (s *service) instanceRoutes() []httpapi.Route {
	get := http.MethodGet
	admin, user := httpapi.Admin, httpapi.ReaderOrAdmin
	return []httpapi.Route{
		{Method: get, Path: "/instances", Rule: user("kilonova:instances:list"), Query: instancesQuery,
			Handler: s.listInstances,
			Doc:     doc("listInstances", "List instances", pageOrColumns[instanceView, api.InstanceRow]("instances"))},
		{Method: get, Path: "/instances/{id}", Rule: user("kilonova:instances:show"), Query: showQuery,
			Handler: s.showInstance,
			Doc:     doc("getInstance", "Show an instance", instanceView{})},
		{Method: http.MethodPost, Path: "/instances/{id}/consoles", Rule: ruleCreateConsole, Body: consoleSchema,
			Handler: s.createConsole,
			Doc:     doc("createConsole", "Create the URLs of a console", api.Console{})},
		{Method: http.MethodDelete, Path: "/instances/{id}/consoles", Rule: ruleRevokeConsole,
			Status: http.StatusNoContent, Handler: s.revokeConsoles,
			Doc: doc("revokeConsoles", "End all consoles of an instance", nil)},
		{Method: http.MethodDelete, Path: "/instances/{id}/consoles/{console}", Rule: ruleRevokeConsole,
			Status: http.StatusNoContent, Handler: s.revokeConsoles,
			Doc: doc("revokeConsole", "End one console", nil)},
		{Method: get, Path: "/instances/{id}/ssh", Rule: compute.RuleSSH, Query: noQuery, Handler: s.openSSH,
			Status: http.StatusNoContent, Audited: true,
			Doc: sshDoc},
		{Method: get, Path: "/instances/{id}/rdp", Rule: admin("kilonova:consoles:rdp"), Handler: s.showRDPConsole,
			Doc: doc("getRDPConsole", "Show where a host offers a guest's screen by RDP", api.RDPConsole{})},
		{Method: get, Path: "/operations", Rule: user("kilonova:operations:list"), Query: operationsQuery,
			Handler: listOperations,
			Doc:     doc("listOperations", "List operations, newest first", pageOf[operationView]("operations"))},
		{Method: get, Path: "/operations/{id}", Rule: user("kilonova:operations:show"), Query: showQuery,
			Handler: showOperation,
			Doc:     doc("getOperation", "Show an operation", operationView{})},
		{Method: http.MethodPut, Path: "/operations/{id}/cancel", Rule: admin("kilonova:operations:cancel"),
			Status: http.StatusNoContent, Handler: cancelOperation,
			Doc: doc("cancelOperation", "Fail the present step of an operation", nil)},
		{Method: http.MethodPut, Path: "/plan", Rule: httpapi.MemberOrAdmin("kilonova:instances:plan"),
			Body: planSchema, Handler: s.plan,
			Doc: doc("planInstances", "Run the scheduler without creating instances", planView{})},
	}
}

func (s *service) cloudRoutes() []httpapi.Route {
	get := http.MethodGet
	admin, user := httpapi.Admin, httpapi.ReaderOrAdmin
	return []httpapi.Route{
		{Method: get, Path: "/capacity", Rule: compute.RuleCapacity, Query: capacityQuery, Handler: s.capacity,
			Doc: doc("getCapacity", "Count the instances that still fit", api.Capacity{})},
		{Method: get, Path: "/capacity/failover", Rule: compute.RuleFailover, Query: failoverQuery,
			Handler: s.failover,
			Doc:     doc("getFailover", "Simulate the loss of each host or zone", api.Failover{})},
		{Method: get, Path: "/ports/{id}", Rule: admin("kilonova:ports:show"), Handler: showPort,
			Doc: doc("getPort", "Ask the hosts of a port how they have connected it", api.Port{})},
		{Method: get, Path: "/volumes", Rule: user("kilonova:volumes:list"), Query: volumesQuery, Handler: listVolumes,
			Doc: doc("listVolumes", "List volumes", pageOf[volumeView]("volumes"))},
		{Method: get, Path: "/volumes/{id}", Rule: user("kilonova:volumes:show"), Query: showQuery,
			Handler: showVolume,
			Doc:     doc("getVolume", "Show a volume with its newest messages", volumeView{})},
		{Method: http.MethodPut, Path: "/volumes/{id}/recover", Rule: admin("kilonova:volumes:recover"),
			Body: recoverSchema, Handler: recoverVolume,
			Doc: doc("recoverVolume", "Declare which copy has the data of a volume", volumeView{})},
		{Method: http.MethodPut, Path: "/volumes/{id}/abandon-move", Rule: admin("kilonova:volumes:abandon_move"),
			Status: http.StatusNoContent, Handler: s.abandonMove,
			Doc: doc("abandonVolumeMove", "Give up the move of a volume", nil)},
		{Method: get, Path: "/volume-stores", Rule: admin("kilonova:volume_stores:list"), Query: showQuery,
			Handler: listVolumeStores,
			Doc:     doc("listVolumeStores", "List the stores of all hosts", listOf[api.VolumeStore]("stores"))},
		{Method: get, Path: "/policy/allowed", Rule: policy.Define("kilonova:policy:allowed", policy.Anybody),
			Query: allowedQuery, Handler: allowedRules,
			Doc: doc("listAllowedRules", "Tell which rules allow the caller", fields{"rules": map[string]bool{}})},
		{Method: get, Path: "/problems", Rule: user("kilonova:problems:list"), Query: problemsQuery,
			Handler: s.listProblems,
			Doc:     doc("listProblems", "List what is wrong with the cloud or a project", api.ProblemList{})},
		{Method: get, Path: "/history", Rule: admin("kilonova:history:show"), Query: noQuery,
			Handler: s.opts.History.show,
			Doc:     doc("getHistory", "Show the gauges of the last day", listOf[api.HistoryPoint]("points"))},
		{Method: get, Path: "/event/stream", Rule: user("kilonova:events:stream"), Query: streamQuery,
			Handler: s.stream, Raw: true, WatchesToken: true,
			Doc: doc("streamEvents", "Stream changes without an end, one value of JSON on each line", eventLine{})},
	}
}

func (s *service) metricsRoutes() []httpapi.Route {
	if s.opts.Metrics == nil {
		return nil
	}
	route := func(path string, about *httpapi.Doc) httpapi.Route {
		return httpapi.Route{Method: http.MethodGet, Path: path, Rule: ruleMetrics, Raw: true,
			Handler: s.metrics, Doc: about}
	}
	return []httpapi.Route{
		route("/metrics", doc("getMetrics", "Read the server's metrics in the format of Prometheus", plainText)),
		route("/metrics/targets", doc("listMetricsTargets", "List the hosts for Prometheus", []api.MetricsTarget{})),
		route("/metrics/hosts/{id}", hostMetricsDoc),
	}
}

func (s *service) metrics(r *httpapi.Request) (any, error) {
	s.opts.Metrics.ServeHTTP(r.Writer, r.Request)
	return httpapi.Written, nil
}
