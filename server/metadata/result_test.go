package metadata

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm/fsmtest"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
)

func TestResult(t *testing.T) {
	t.Parallel()
	c, key := core{Machine: fsmtest.New()}, jobs.Key{ProjectID: "p", Job: "report"}
	require.NoError(t, fsmtest.Propose(c, jobs.JobPut, &jobs.PutRequest{Submit: true,
		Job:     jobs.Job{Key: key, Goal: jobs.Running},
		Version: &jobs.Version{Spec: jobs.Spec{Batch: true, Groups: []jobs.Group{{Name: "sum", Count: 1}}}}}))
	c.Write(func(tx *state.Txn) {
		sum := &instances.Instance{ID: "sum", Num: 1, ProjectID: "p"}
		instances.PutInstance(tx, sum)
		instances.PutInstance(tx, &instances.Instance{ID: "web", Num: 2, ProjectID: "p"})
		ref := jobs.GetSlot(tx, key, instances.SlotRef{Run: 1, Group: "sum"}).Ref()
		ref.Version = 1
		require.NoError(t, jobs.Fill(tx, ref, sum, nil))
	})
	h := Handler(c, Options{Secret: secret, Logger: hclog.NewNullLogger()}, nil)
	post := func(id, code string) int {
		r := httptest.NewRequest(http.MethodPost, "/kilonova/result", strings.NewReader(code))
		w := httptest.NewRecorder()
		r.Header.Set("X-Instance-ID", id)
		r.Header.Set("X-Tenant-ID", "p")
		r.Header.Set("X-Instance-ID-Signature", sign(id))
		h.ServeHTTP(w, r)
		return w.Code
	}
	require.Equal(t, http.StatusOK, post("sum", "3\n"))
	index := c.Index()
	require.Equal(t, http.StatusOK, post("sum", "3"))
	require.Equal(t, http.StatusConflict, post("sum", "0"))
	require.Equal(t, http.StatusNotFound, post("web", "0"))
	require.Equal(t, index, c.Index(), "only the first code costs a log entry")
	require.Equal(t, new(3), jobs.SlotOf(c.Store.Snapshot(), "sum").ExitCode)
}
