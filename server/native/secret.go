package native

import (
	"net/http"
	"slices"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/body"
	"github.com/kilonova-cloud/kilonova/server/job"
)

func (s *service) secretRoutes() []httpapi.Route {
	const one = "/secrets/{name}"
	return []httpapi.Route{
		{Method: http.MethodGet, Path: "/secrets", Rule: httpapi.ReaderOrAdmin("kilonova:secrets:list"), Query: noQuery,
			Handler: listSecrets,
			Doc:     doc("listSecrets", "List secrets without their values", listOf[api.Secret]("secrets"))},
		{Method: http.MethodGet, Path: one, Rule: job.RuleReadSecret, Query: noQuery, Handler: showSecret,
			Audited: true,
			Doc:     doc("getSecret", "Show a secret with its value", api.Secret{})},
		{Method: http.MethodPut, Path: one, Rule: job.RuleWriteSecret, Query: noQuery, Body: secretSchema,
			Handler: s.putSecret, Audited: true,
			Doc: doc("putSecret", "Create a secret, or give it a new version", api.Secret{})},
		{Method: http.MethodDelete, Path: one, Rule: job.RuleWriteSecret, Query: noQuery, Status: http.StatusNoContent,
			Handler: s.deleteSecret, Audited: true,
			Doc: doc("deleteSecret", "Delete all versions of a secret", nil)},
	}
}

var secretSchema = schemaOf[api.SecretRequest]("value")

// viewSecret returns a secret without its value. users are the jobs that need it.
func viewSecret(st state.Reader, s *jobs.Secret, users []string) *api.Secret {
	v := &api.Secret{Name: s.Name, Version: s.Version, UserID: string(s.UserID), UpdatedAt: stamp(s.CreatedAt),
		Jobs: append([]string{}, users...), Outdated: []string{}}
	older := func(f jobs.File) bool { return f.Secret == s.Name && f.SecretVersion != s.Version }
	for _, name := range users {
		j := jobs.Get(st, jobs.Key{ProjectID: s.ProjectID, Job: name})
		if slices.ContainsFunc(jobs.CurrentVersion(st, j).SecretFiles(), older) {
			v.Outdated = append(v.Outdated, name)
		}
	}
	return v
}

func listSecrets(r *httpapi.Request) (any, error) {
	st, err := view(r)
	if err != nil {
		return nil, err
	}
	all, users := []*api.Secret{}, jobs.SecretUsers(st, r.Caller.ProjectID)
	for s := range jobs.Secrets(st, r.Caller.ProjectID) {
		all = append(all, viewSecret(st, s, users[s.Name]))
	}
	return map[string]any{"secrets": all}, nil
}

// showSecret answers with the secret that the path names, and to a GET with its value.
func showSecret(r *httpapi.Request) (any, error) {
	st, err := view(r)
	if err != nil {
		return nil, err
	}
	s, err := jobs.FindSecret(st, r.Caller.ProjectID, r.Vars["name"])
	if err != nil {
		return nil, err
	}
	v := viewSecret(st, s, jobs.SecretUsers(st, s.ProjectID)[s.Name])
	if r.Method == http.MethodGet {
		r.Writer.Header().Set("Cache-Control", "no-store")
		v.Value = s.Value
	}
	return v, nil
}

func (s *service) putSecret(r *httpapi.Request) (any, error) {
	var request api.SecretRequest
	if err := body.Unmarshal(r.Body, &request); err != nil {
		return nil, httpapi.BadRequest("invalid value (want base64)")
	}
	if err := s.opts.Jobs.PutSecret(r.Context(), r.Caller, r.Vars["name"], request.Value); err != nil {
		return nil, err
	}
	return showSecret(r)
}

func (s *service) deleteSecret(r *httpapi.Request) (any, error) {
	return nil, s.opts.Jobs.DeleteSecret(r.Context(), r.Caller, r.Vars["name"])
}

func (s *service) renewJob(r *httpapi.Request, req api.RenewRequest) (any, error) {
	return changedJob(r, s.opts.Jobs.Renew(r.Context(), r.Caller, r.Vars["name"], req.Secret))
}
