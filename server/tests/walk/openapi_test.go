package walk

import (
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/openapitest"
	"github.com/kilonova-cloud/kilonova/internal/testtool"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/native"
)

// TestAnswersMatchOpenAPI checks what each kind of user gets from each route of /v1, refusals too.
func TestAnswersMatchOpenAPI(t *testing.T) {
	t.Parallel()
	testtool.Slow(t)
	w := newWalk(t, "")
	w.described = openapitest.New(t, w.send(request{method: http.MethodGet, path: "/v1/openapi.json"}).Body.Bytes())
	services := slices.Clone(w.services) // the handler has the original
	w.visitAll(w.plan(slices.DeleteFunc(services, func(s *httpapi.Service) bool { return s.Name != "native" })))
	w.recoverLostVolume()
	w.restoreKeptRoot()
	require.Equal(t, openapitest.NeedAgents, w.described.WithoutSuccess())
}

// recoverLostVolume needs a stale copy, which no request makes.
func (w *walk) recoverLostVolume() {
	t, now := w.t, structs.TimeOf(time.Now())
	hosts := w.stores()
	hosts.Copies = 2
	require.NoError(t, hosts.AddHost("first", "pair"))
	require.NoError(t, hosts.AddHost("second", "pair"))
	_, err := volumes.VolumeCreate.Propose(t.Context(), w.core, &volumes.CreateRequest{Now: now,
		Spec: volumes.Spec{ID: "lost", ProjectID: structs.ProjectID(w.vars[own]["project"]), Zone: "pair",
			TypeID: volumes.DefaultTypeID, SizeGiB: 1}})
	require.NoError(t, err)
	require.NoError(t, hosts.Finish())
	_, err = volumes.CopiesChange.Propose(t.Context(), w.core, &volumes.CopyChangeRequest{HostID: "first", Now: now,
		Change: volumes.CopyChange{VolumeID: "lost", Generation: volumes.GetVolume(w.core.Stale(), "lost").Generation,
			Failed: []structs.HostID{"second"}}})
	require.NoError(t, err)
	require.NoError(t, w.core.FenceHost(t.Context(), instances.GetHost(w.core.Stale(), "first"), now))
	a := w.send(request{method: http.MethodPut, path: "/v1/volumes/lost/recover", body: `{"host": "second"}`,
		token: w.vars[shared]["root"]})
	require.Equal(t, http.StatusOK, a.Code, a.Body.String())
}

// restoreKeptRoot needs a root volume that a job has kept, which no request makes.
func (w *walk) restoreKeptRoot() {
	mark := &volumes.KeptRoot{VolumeID: "kept", ProjectID: structs.ProjectID(w.vars[own]["project"])}
	w.core.Write(func(tx *state.Txn) { tx.Undo([]state.Change{{Table: "kept_root_volumes", Before: mark}}) })
	a := w.send(request{method: http.MethodPost, path: "/v1/kept-disks/kept/restore", body: `{}`,
		token: w.vars[shared]["root"]})
	require.Equal(w.t, http.StatusAccepted, a.Code, a.Body.String())
}

func TestOpenAPICheckCanFail(t *testing.T) {
	t.Parallel()
	checker := openapitest.New(t, native.OpenAPI)
	validate := func(path string, status int, body string) error {
		return checker.Validate(httptest.NewRequest(http.MethodGet, path, nil), status,
			http.Header{"Content-Type": {"application/json"}}, []byte(body))
	}
	const path, leader = "/v1/status/leader", `{"id": "a", "addr": "b"}`
	require.NoError(t, validate(path, 200, leader))
	require.Error(t, validate(path, 201, leader))
	require.Error(t, validate(path, 404, leader))
	require.Error(t, validate("/v1/status/other", 200, leader))
	require.Error(t, validate("/v1/agent/members", 200, `{"members": [{"name": 1}]}`))
	for _, body := range []string{`{"id": "a"}`, `{"id": null, "addr": "b"}`, `{"id": "a", "addr": "b", "c": 1}`} {
		require.Error(t, validate(path, 200, body), body)
	}
}
