package packaging

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"go.yaml.in/yaml/v3"

	"github.com/kilonova-cloud/kilonova/internal/testtool"
)

type alertRule struct {
	Alert       string
	Annotations map[string]string
}

func alertRules(t *testing.T) (all []alertRule) {
	text, err := Sources.ReadFile("prometheus/alerts.yml")
	require.NoError(t, err)
	var file struct{ Groups []struct{ Rules []alertRule } }
	require.NoError(t, yaml.Unmarshal(text, &file))
	for _, g := range file.Groups {
		all = append(all, g.Rules...)
	}
	require.NotEmpty(t, all)
	return all
}

// TestEachKindHasACure in server/problem covers the other kinds.
func TestAlertsLinkToTheManual(t *testing.T) {
	t.Parallel()
	link := regexp.MustCompile(`^https://github.com/kilonova-cloud/kilonova/blob/main/(.+)#(.+)$`)
	for _, rule := range alertRules(t) {
		url := strings.ReplaceAll(rule.Annotations["runbook_url"], "{{ $labels.kind }}", "host-down")
		parts := link.FindStringSubmatch(url)
		require.NotNil(t, parts, rule.Alert)
		page, err := os.ReadFile("../" + parts[1])
		require.NoError(t, err, rule.Alert)
		heading := regexp.MustCompile(`(?mi)^#+ ` + strings.ReplaceAll(parts[2], "-", "[- ]") + `$`)
		require.True(t, heading.Match(page), "%s leads to no heading", url)
	}
}

// series has the values of a metric in promtool's notation, one for each minute.
type series struct{ name, well, ill string }

const problemSeries = `kilonova_problem_since_timestamp_seconds{kind="k",subject="s",severity=`

var alertCases = map[string][]series{
	"KilonovaCriticalProblem": {
		{problemSeries + `"critical",instance="a"}`, "_x89 1 1", "1x90"},
		{problemSeries + `"critical",instance="b"}`, "_x89 2 2", "2x90"}},
	"KilonovaProblem": {{problemSeries + `"warning"}`, "_x80 1x10", "1x90"}},
	"KilonovaServerDown": {
		{`up{job="kilonova"}`, "1x90", "0x90"},
		{`up{job="kilonova-hosts",host="h"}`, "0x90", "0x90"},
		{`up{job="node"}`, "0x90", "0x90"}},
	"KilonovaNoLeader": {
		{`kilonova_server_leader{instance="a"}`, "1x90", "0x90"},
		{`kilonova_server_leader{instance="b"}`, "0x90", "0x90"}},
	"KilonovaObjectsLost": {
		{"kilonova_objects_lost", "3x90", "3x90"},
		{`kilonova_problems{kind="not-checked"}`, "0x90", "1x90"}},
	"KilonovaElections": {{"kilonova_raft_term", "2x80 3x10", "2+1x90"}},
	"KilonovaServerBehind": {
		{"kilonova_raft_commit_index", "5+100x90", "5+100x90"},
		{"kilonova_raft_applied_index", "0+100x90", "0+50x90"}},
	"KilonovaClockOffset":      {{"kilonova_server_clock_offset_seconds", "0.1x90", "-2x90"}},
	"KilonovaLeasesNotRenewed": {{"kilonova_leases_awaited", "0x89 9", "9x90"}},
	"KilonovaSchedulingSlow":   {{"kilonova_broker_oldest_seconds", "1x90", "0+60x90"}},
	"KilonovaDutyFlapping": { // a duty that always fails is a problem instead
		{"kilonova_duty_failures_total", "0+1x90", "0+1x90"},
		{"kilonova_duty_failing", "1x90", "0x90"}},
	"KilonovaDutyPanicked": {{"kilonova_duty_panics_total", "0 1x90", "0x80 1x10"}},
	"KilonovaRequestsFail": {
		{`kilonova_http_requests_total{status="200"}`, "0+100x90", "0+100x90"},
		{`kilonova_http_requests_total{status="500"}`, "0+1x90", "0+10x90"},
		{`kilonova_http_requests_total{status="503",route="/v1/metrics/hosts/{id}"}`, "0+50x90", "0+50x90"}},
	"KilonovaConnectionsRefused": {{"kilonova_http_connections_refused_total", "0x88 5 5", "0+5x90"}},
	"KilonovaAuditRecordsLost":   {{"kilonova_audit_records_lost_total", "0x90", "0x80 1x10"}},
	"KilonovaFollowGivenUp":      {{"kilonova_volume_follows_given_up_total", "0x90", "0x80 1x10"}},
	"KilonovaBackupOld":          {{"kilonova_backup_timestamp_seconds", "-80000x90", "-100000x90"}},
	"KilonovaHostCPUFull": {
		{"kilonova_host_cpu_seconds_total", "0+200x90", "0+230x90"},
		{"kilonova_host_cpus", "4x90", "4x90"}},
	"KilonovaHostMemoryFull": {
		{"kilonova_host_memory_used_bytes", "90x90", "97x90"},
		{"kilonova_host_memory_bytes", "100x90", "100x90"}},
	"KilonovaHostSamplerFails": {{"kilonova_host_sampler_ok", "1x85 0x5", "0x90"}},
}

// TestAlertsFire has promtool evaluate all rules on the series of each case: when they are ill, only the case's alert
// fires, and when they are well, none does. TestPrometheus in e2e checks that a cluster has these series.
func TestAlertsFire(t *testing.T) {
	t.Parallel()
	testtool.Slow(t)
	testtool.Need(t, "promtool")
	type object = map[string]any
	var tests []object
	expect := func(name string, input []object, firing ...object) {
		query := object{"expr": `count by (alertname) (ALERTS{alertstate="firing"})`, "eval_time": "90m",
			"exp_samples": firing}
		tests = append(tests, object{"name": name, "interval": "1m", "input_series": input,
			"promql_expr_test": []object{query}})
	}
	for _, rule := range alertRules(t) {
		require.Contains(t, alertCases, rule.Alert)
		var well, ill []object
		for _, s := range alertCases[rule.Alert] {
			well = append(well, object{"series": s.name, "values": s.well})
			ill = append(ill, object{"series": s.name, "values": s.ill})
		}
		expect(rule.Alert+" is quiet", well)
		expect(rule.Alert+" fires", ill, object{"labels": fmt.Sprintf("{alertname=%q}", rule.Alert), "value": 1})
	}
	rules, err := filepath.Abs("prometheus/alerts.yml")
	require.NoError(t, err)
	text, err := yaml.Marshal(object{"rule_files": []string{rules}, "tests": tests})
	require.NoError(t, err)
	file := filepath.Join(t.TempDir(), "tests.yml")
	require.NoError(t, os.WriteFile(file, text, 0o600))
	for _, args := range [][]string{{"check", "rules", rules}, {"test", "rules", file}} {
		out, err := exec.Command("promtool", args...).CombinedOutput()
		require.NoError(t, err, "%s", out)
	}
}
