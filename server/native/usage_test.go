package native

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/usage"
)

// measuredWorld has the instances idle and busy in p1, and foreign in p2. Its host reports all of them to each query.
func measuredWorld(t *testing.T) (w *world, busy structs.InstanceID) {
	w = newWorld(t)
	busy = w.create("p1", "busy")
	guests := map[structs.InstanceID]*usage.Sample{
		busy: {Use: usage.Point{1, 10}, CPUTime: 5e9,
			Disks: []usage.Device{{Device: "vda", WriteBytes: 7}}},
		w.create("p1", "idle"):    {Use: usage.Point{0, 20}},
		w.create("p2", "foreign"): {Use: usage.Point{2, 5}},
		"moved-away":              {Use: usage.Point{9, 99}},
	}
	w.core.Drive(nil)
	w.core.HostCalls.Usage = func(_ context.Context, q *usage.Query) (*usage.Report, error) {
		return &usage.Report{Guests: guests, Failures: map[string]string{usage.PartHistory: "disk full"},
			History: slices.Repeat([]usage.Point{usage.Gap(), {0.25}}, usage.Ranges[q.Range].Points/2)}, nil
	}
	return w, busy
}

func usageAt[T any](w *world, path, token string) (answer T) {
	w.t.Helper()
	status, body, _ := w.get(path, token)
	require.Equal(w.t, http.StatusOK, status, body)
	if token != "admin" {
		require.NotContains(w.t, body, "node1")
	}
	require.NoError(w.t, json.Unmarshal([]byte(body), &answer))
	return answer
}

func TestUsageLists(t *testing.T) {
	t.Parallel()
	w, _ := measuredWorld(t)
	w.create("p1", "awaits-host")
	names := func(query, token string) (all []string) {
		for _, row := range usageAt[api.UsageList](w, "/usage/instances?"+query, token).Rows {
			all = append(all, row.Name)
		}
		return all
	}
	require.Equal(t, []string{"busy", "idle", "awaits-host"}, names("", "p1"))
	require.Equal(t, []string{"idle"}, names("sort=memory&limit=1", "p1"))
	require.Empty(t, names("host=node1", "p1"))
	require.Equal(t, []string{"foreign", "busy", "idle"}, names("host=node1&all_projects", "admin"))
	require.Equal(t, []string{"foreign"}, names("project=p2", "admin"))
}

func TestUsageHistory(t *testing.T) {
	t.Parallel()
	w, busy := measuredWorld(t)
	path := "/instances/" + string(busy) + "/metrics"
	h := usageAt[api.UsageHistory](w, path+"?range=24h", "p1")
	require.Len(t, h.Points, 288)
	require.Zero(t, h.Points[0])
	require.Equal(t, 0.25, *h.Points[1].CPUsUsed)
	require.Empty(t, h.Warnings)
	require.Equal(t, []string{"host node1 cannot save its history: disk full"},
		usageAt[api.UsageHistory](w, "/hosts/node1/metrics", "admin").Warnings)
	for path, want := range map[string]int{path: 404, path + "?range=2h": 400, "/usage/instances?sort=name": 400,
		"/usage/instances?project=p1": 403, "/usage/hosts": 403, "/jobs/none/metrics": 404} {
		status, body, _ := w.get(path, "p2")
		require.Equal(t, want, status, "%s: %s", path, body)
	}
}

func TestUsageOfSilentHosts(t *testing.T) {
	t.Parallel()
	w, _ := measuredWorld(t)
	for n := range 2 * surveyAtOnce {
		w.core.AddHost(fmt.Sprint("other", n))
	}
	sound := w.core.AddHost("sound")
	w.core.HostCalls.Usage = func(_ context.Context, q *usage.Query) (*usage.Report, error) {
		if q.HostID == sound.ID {
			return &usage.Report{Host: &usage.Sample{}}, nil
		}
		return nil, structs.Errorf(structs.KindTimeout, "no answer from node1")
	}
	require.Equal(t, []string{"a host does not answer"}, usageAt[api.UsageList](w, "/usage/instances", "p1").Warnings)
	hosts := usageAt[api.UsageList](w, "/usage/hosts", "admin")
	require.Equal(t, "sound", hosts.Rows[0].Name)
	require.Zero(t, hosts.Rows[1].Usage)
	require.Len(t, hosts.Warnings, maxSurveyWarnings+1)
}

func TestHostMetrics(t *testing.T) {
	t.Parallel()
	w, busy := measuredWorld(t)
	get := func(path string, status int) string {
		answer := httptest.NewRecorder()
		WithHostMetrics(w.core, http.NotFoundHandler()).ServeHTTP(answer, httptest.NewRequest("GET", path, nil))
		require.Equal(t, status, answer.Code)
		return answer.Body.String()
	}
	path := "/v1/metrics/hosts/" + string(w.host.ID)
	require.Contains(t, get("/v1/metrics/targets", 200), `"__metrics_path__":"`+path)
	text, labels := get(path, 200), fmt.Sprintf(`instance_id=%q,project_id="p1"}`, busy)
	require.Contains(t, text, "kilonova_instance_cpu_seconds_total{"+labels+" 5\n")
	require.Contains(t, text, `kilonova_instance_disk_written_bytes_total{device="vda",`+labels+" 7\n")
	require.Contains(t, text, `kilonova_host_sampler_ok{part="history"} 0`)
	require.NotContains(t, text, "memory_used", "an unknown value is not 0")
	require.NotContains(t, text, "moved-away")
	get("/v1/metrics/hosts/none", 404)
	w.core.HostCalls.Usage = nil
	require.Contains(t, get(path, 503), "does not answer")
}
