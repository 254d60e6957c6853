package native

import (
	"cmp"
	"strings"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/body"
	"github.com/kilonova-cloud/kilonova/server/httpapi/schema"
)

var jobFileSchema = schema.Must(`{"title": "JobFile",
	"type": "object", "additionalProperties": false, "required": ["text"], "properties":
	{"text": {"type": "string"}, "variables": {"type": "object", "additionalProperties": {"type": "string"}}}}`)

// parseJob reads a job file for clients that cannot.
func (s *service) parseJob(r *httpapi.Request) (any, error) {
	file, err := body.Decode[api.JobFile](r)
	if err != nil {
		return nil, err
	}
	spec, err := s.opts.ReadJob(*file)
	if err != nil {
		return nil, httpapi.BadRequest("%s", strings.ReplaceAll(err.Error(), "stdin:", "line "))
	}
	return api.ParsedJob{Name: spec.Name, Job: *spec}, nil
}

var sourceQuery = onlyParameter(projectParameter + `, "version": ` + numberParameter)

func showSource(r *httpapi.Request) (any, error) {
	st, j, err := jobOfPath(r)
	if err != nil {
		return nil, err
	}
	number := cmp.Or(queryNumber(r, "version"), j.Version)
	v := jobs.GetVersion(st, j.Key, number)
	if v == nil {
		return nil, structs.Errorf(structs.KindNotFound, "job %s has no version %d", j.Job, number)
	}
	text := cmp.Or(v.Text, &jobs.Text{})
	return api.JobSource{Text: text.Text, Variables: text.Variables, Omitted: text.Omitted}, nil
}
