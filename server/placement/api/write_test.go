package api

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/providers"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// exchange is a request "METHOD PATH [BODY]" at a microversion, its status and a part of its answer.
type exchange struct {
	version int
	request string
	status  int
	answer  string
}

// exchange sends the requests in order, and checks that refused ones change nothing. It replaces @A
// to @D by UUIDs, @HOST and @VM by those of the world, and @GEN by the generation of the host.
func (w *world) exchange(role string, list []exchange) {
	w.t.Helper()
	for _, e := range list {
		st := w.core.Stale()
		pairs := []string{"@HOST", string(w.host.ID), "@VM", string(w.vm), "/rp", "/resource_providers",
			"@GEN", fmt.Sprint(instances.ProviderGeneration(st, structs.ProviderID(w.host.ID))),
			"@gen", `"resource_provider_generation"`, "@owner", `"project_id":"p","user_id":"u"`}
		for _, c := range "abcd" {
			pairs = append(pairs, "@"+strings.ToUpper(string(c)), "00000000-0000-4000-8000-00000000000"+string(c))
		}
		fill := strings.NewReplacer(pairs...).Replace
		parts := append(strings.SplitN(fill(e.request), " ", 3), "")
		before := w.ledger()
		status, body, _ := w.send(fmt.Sprint("1.", e.version), role, parts[0], parts[1], parts[2])
		require.Equal(w.t, e.status, status, "%s at 1.%d: %s", e.request, e.version, body)
		require.Contains(w.t, body, fill(e.answer), "%s at 1.%d", e.request, e.version)
		if status >= 400 {
			require.Equal(w.t, before, w.ledger(), e.request)
		}
	}
}

func (w *world) ledger() []any {
	st := w.core.Stale()
	return []any{providers.All(st), providers.CustomTraits(st), providers.CustomClasses(st),
		providers.ConsumersOfProject(st, "p")}
}

func TestProviders(t *testing.T) {
	t.Parallel()
	newWorld(t).exchange("admin", []exchange{
		{19, `POST /rp {"name":"a","uuid":"@A"}`, 201, ""},
		{13, `POST /rp {"name":"b","parent_provider_uuid":"@A"}`, 400, "parent_provider_uuid"},
		{20, `POST /rp {"name":"b","uuid":"@B","parent_provider_uuid":"@A"}`, 200, `"root_provider_uuid":"@A"`},
		{23, `POST /rp {"name":"node1"}`, 409, "placement.duplicate_name"},
		{23, `POST /rp {"name":"c","uuid":"@HOST"}`, 409, "uuid: @HOST already exists"},
		{23, `POST /rp {"name":"c\u0000"}`, 400, ""},
		{14, `PUT /rp/@A {"name":"a","parent_provider_uuid":"@B"}`, 400, "loop"},
		{14, `PUT /rp/@A {"name":"a2","parent_provider_uuid":"@HOST"}`, 200, `"name":"a2"`},
		{14, "GET /rp?name=b&in_tree=@HOST", 200, `"root_provider_uuid":"@HOST"`},
		{23, "DELETE /rp/@A", 409, "cannot_delete_parent"},
		{36, `PUT /rp/@B {"name":"b","parent_provider_uuid":null}`, 400, "un-parenting"},
		{37, `PUT /rp/@B {"name":"b","parent_provider_uuid":null}`, 200, `"root_provider_uuid":"@B"`},
		{37, `PUT /rp/@HOST {"name":"other"}`, 409, "compute host"},
		{37, "DELETE /rp/@HOST", 409, "compute host"},
		{0, "DELETE /rp/@A", 204, ""},
		{0, "DELETE /rp/@A", 404, ""},

		{18, `PUT /rp/@B/aggregates ["@C"]`, 200, `{"aggregates":["@C"]}`},
		{19, `PUT /rp/@B/aggregates {"aggregates":["@D"],@gen:0}`, 200, "@gen:1"},
		{23, `PUT /rp/@B/aggregates {"aggregates":[],@gen:0}`, 409, "placement.concurrent_update"},
		{3, "GET /rp?member_of=in:@C,@D", 200, "@B"},
		{23, "GET /rp?member_of=@C&member_of=@D", 400, "Multiple"},
		{31, "GET /rp?member_of=!@C", 400, "Forbidden"},
	})
}

func TestTraitsAndClasses(t *testing.T) {
	t.Parallel()
	newWorld(t).exchange("admin", []exchange{
		{5, "PUT /traits/CUSTOM_SSD", 404, ""},
		{6, `PUT /rp/@HOST/traits {"traits":["CUSTOM_SSD"],@gen:@GEN}`, 400, "No such trait"},
		{6, `PUT /rp/@HOST/traits {"traits":["SSD"],@gen:@GEN}`, 400, "No such trait"},
		{6, "PUT /traits/SSD", 400, "CUSTOM_"},
		{6, "PUT /traits/CUSTOM_SSD", 201, ""},
		{6, "PUT /traits/CUSTOM_SSD", 204, ""},
		{6, `PUT /rp/@HOST/traits {"traits":["CUSTOM_SSD"],@gen:99}`, 409, "generation"},
		{6, `PUT /rp/@HOST/traits {"traits":["CUSTOM_SSD"],@gen:@GEN}`, 200, `["COMPUTE_NODE","CUSTOM_SSD",`},
		{6, "DELETE /traits/CUSTOM_SSD", 409, "in use"},
		{6, "DELETE /traits/COMPUTE_NODE", 400, "standard"},
		{6, "DELETE /rp/@HOST/traits", 204, ""},
		{6, "GET /rp/@HOST/traits", 200, `["COMPUTE_NODE","HW_CPU_X86_SSE2"]`},
		{6, "DELETE /traits/CUSTOM_SSD", 204, ""},

		{2, `POST /resource_classes {"name":"CUSTOM_A"}`, 201, ""},
		{2, `POST /resource_classes {"name":"CUSTOM_A"}`, 409, "exists"},
		{6, `PUT /resource_classes/CUSTOM_A {"name":"CUSTOM_B"}`, 200, "CUSTOM_B"},
		{7, "PUT /resource_classes/CUSTOM_B", 204, ""},
		{7, "PUT /resource_classes/CUSTOM_A", 201, ""},
		{7, "PUT /resource_classes/VCPU", 400, ""},
		{7, `POST /rp/@HOST/inventories {"resource_class":"CUSTOM_A","total":1}`, 201, `"max_unit":2147483647`},
		{7, "DELETE /resource_classes/CUSTOM_A", 409, "in use"},
		{7, "DELETE /resource_classes/VCPU", 400, "standard"},
		{7, "DELETE /resource_classes/CUSTOM_B", 204, ""},
	})
}

func TestInventoriesAndAllocations(t *testing.T) {
	t.Parallel()
	const fromA = `"allocations":{"@A":{"resources":{"FPGA":2}}},@owner`
	newWorld(t).exchange("service", []exchange{
		{20, `POST /rp {"name":"a","uuid":"@A"}`, 200, ""},
		{20, `POST /rp {"name":"b","uuid":"@B"}`, 200, ""},
		{25, `PUT /rp/@A/inventories {@gen:0,"inventories":{"FPGA":{"total":2,"reserved":2}}}`, 400, "reserved"},
		{26, `PUT /rp/@A/inventories {@gen:0,"inventories":{"FPGA":{"total":2,"reserved":2}}}`, 200, "@gen:1"},
		{26, `PUT /rp/@A/inventories {@gen:1,"inventories":{"CUSTOM_X":{"total":2}}}`, 400, "Unknown resource class"},
		{26, `PUT /rp/@A/inventories/FPGA {@gen:0,"total":2}`, 409, "placement.concurrent_update"},
		{26, `PUT /rp/@A/inventories/FPGA {@gen:1,"total":2}`, 200, `"reserved":0`},
		{26, `POST /rp/@A/inventories {"resource_class":"FPGA","total":1}`, 409, "Update conflict"},
		{26, `POST /rp/@HOST/inventories {"resource_class":"PCPU","total":1}`, 409, "configuration of its client"},

		{7, `PUT /allocations/@C {"allocations":[{"resource_provider":{"uuid":"@A"},"resources":{"FPGA":1}}]}`, 204, ""},
		{38, "GET /allocations/@C", 200, `"consumer_type":"unknown","project_id":"00000000-0000-0000-0000-0`},
		{12, `PUT /allocations/@D {` + fromA + `}`, 409, "exceed the capacity"},
		{13, `POST /allocations {"@D":{` + fromA + `},"@C":{"allocations":{},@owner}}`, 204, ""},
		{27, `PUT /allocations/@D {"allocations":{},@owner}`, 400, ""},
		{28, `PUT /allocations/@D {` + fromA + `,"consumer_generation":null}`, 409, "expected 1 but got null"},
		{38, `PUT /allocations/@D {` + fromA + `,"consumer_generation":1}`, 400, "consumer_type"},
		{38, `PUT /allocations/@D {` + fromA + `,"consumer_generation":1,"consumer_type":"JOB"}`, 204, ""},
		{38, "GET /usages?project_id=p", 200, `{"JOB":{"FPGA":2,"consumer_count":1}}`},
		{4, "DELETE /rp/@A/inventories", 405, ""},
		{23, "DELETE /rp/@A/inventories", 409, "placement.inventory.inuse"},
		{23, "DELETE /rp/@A", 409, "placement.resource_provider.inuse"},

		{30, `POST /reshaper {"inventories":{"@A":{@gen:5,"inventories":{}}},"allocations":{}}`, 409, "inventory.inuse"},
		{30, `POST /reshaper {"inventories":{"@A":{@gen:5,"inventories":{}},
			"@B":{@gen:0,"inventories":{"FPGA":{"total":2}}}},"allocations":{"@D":{"consumer_generation":2,
			"allocations":{"@B":{"resources":{"FPGA":2}}},@owner}}}`, 204, ""},
		{0, "GET /rp/@B/usages", 200, `{"FPGA":2}`},
		{0, "DELETE /allocations/@D", 204, ""},
		{0, "DELETE /allocations/@D", 404, ""},
		{0, "DELETE /rp/@B/inventories/FPGA", 204, ""},

		{0, "DELETE /allocations/@VM", 409, "is an instance"},
		{13, `POST /allocations {"@VM":{"allocations":{},@owner}}`, 409, "is an instance"},
		{12, `PUT /allocations/@C {"allocations":{"@HOST":{"resources":{"VCPU":5}}},@owner}`, 204, ""},
		{0, "GET /rp/@HOST/usages", 200, `"VCPU":7`},
	})
}

func TestCandidates(t *testing.T) {
	t.Parallel()
	const get, both = "GET /allocation_candidates?", "GET /allocation_candidates?resources=VCPU:1,FPGA:1"
	const none = `"allocation_requests":[]`
	newWorld(t).exchange("admin", []exchange{
		{20, `POST /rp {"name":"a","uuid":"@A","parent_provider_uuid":"@HOST"}`, 200, ""},
		{20, `POST /rp/@A/inventories {"resource_class":"FPGA","total":2}`, 201, ""},
		{10, get + "resources=VCPU:1", 200, `[{"resource_provider":{"uuid":"@HOST"},"resources":{"VCPU":1}}]`},
		{12, get + "resources=VCPU:1", 200, `{"@HOST":{"resources":{"VCPU":{"capacity":3992,"used":2}}}}`},
		{15, both + "&limit=1", 400, "limit"},
		{17, get + "resources=VCPU:1&required=COMPUTE_NODE", 200, `"traits":["COMPUTE_NODE"`},
		{22, both + "&required=COMPUTE_NODE,!COMPUTE_NODE", 400, "Conflicting"},
		{24, both + "&resources1=VCPU:1", 400, "resources1"},
		{25, get + "resources1=VCPU:1&resources2=VCPU:1", 400, "group_policy"},
		{25, get + "resources1=VCPU:1&resources2=VCPU:1&group_policy=none", 200, `{"VCPU":2}`},
		{25, get + "resources1=VCPU:1&resources2=VCPU:1&group_policy=isolate", 200, none},
		{27, get + "resources=VCPU:1", 200, "MEMORY_MB"},
		{28, both, 200, none},
		{29, both, 200, `"parent_provider_uuid":"@HOST"`},
		{31, both + "&in_tree=@B", 200, none},
		{32, get + "resources_X=FPGA:1", 400, "resources_X"},
		{34, get + "resources_X=FPGA:1", 200, `"mappings":{"_X":["@A"]}`},
		{35, get + "resources=FPGA:1&root_required=!COMPUTE_NODE", 200, none},
		{35, get + "resources1=FPGA:1&required2=COMPUTE_NODE&group_policy=none", 400, "orphaned"},
		{36, get + "resources1=FPGA:1&required2=COMPUTE_NODE&group_policy=none&same_subtree=1,2", 200, `"2":["@HOST"]`},
		{36, both + "&same_subtree=1", 400, "placement.query.bad_value"},
		{38, both + "&required=in:COMPUTE_NODE,HW_NUMA_ROOT", 400, "1.39"},
		{39, both + "&required=in:COMPUTE_NODE,HW_NUMA_ROOT", 200, `{"FPGA":1}`},
		{39, get + "resources=CUSTOM_NONE:1", 400, "No such resource class"},
	})
}

func TestPolicy(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	reshape := exchange{30, `POST /reshaper {"inventories":{"@A":{@gen:0,"inventories":{}}},"allocations":{}}`, 403,
		"placement:reshaper:reshape"}
	w.exchange("admin", []exchange{reshape})
	w.exchange("member,reader", []exchange{{6, "PUT /traits/CUSTOM_A", 403, "placement:traits:update"},
		{6, "DELETE /rp/@HOST/traits", 403, ""}, {0, `POST /rp {"name":"a"}`, 403, ""}})

	rules, err := policy.Parse("p.yaml", []byte("placement:\n  \"placement:traits:update\": role:member\n"),
		httpapi.PolicyRules(Services()))
	require.NoError(t, err)
	w.handler, err = httpapi.NewHandler(w.core, Services(),
		httpapi.Options{Auth: roles{}, Policy: policy.NewLive(rules)})
	require.NoError(t, err)
	w.exchange("member", []exchange{{6, "PUT /traits/CUSTOM_A", 201, ""}})
	w.exchange("admin", []exchange{{6, "PUT /traits/CUSTOM_B", 403, ""}})
}
