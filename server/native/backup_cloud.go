package native

import (
	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/backup"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/body"
)

func (s *service) restoreCloud(r *httpapi.Request) (any, error) {
	var req api.CloudRestoreRequest
	if err := body.Unmarshal(r.Body, &req); err != nil {
		return nil, httpapi.BadRequest("invalid request: %v", err)
	}
	var checked *backup.Info
	check := func(info *backup.Info, saved []byte) error {
		checked = info
		return checkRestore(r, info, saved)
	}
	keep := func() (string, error) { return s.prepareRestore(r, checked) }
	return s.opts.Backups.RestoreCloud(r.Context(), &req, check, keep)
}

func (s *service) restoreLost(r *httpapi.Request) (any, error) {
	var req api.LostRestoreRequest
	if err := body.Unmarshal(r.Body, &req); err != nil {
		return nil, httpapi.BadRequest("invalid request: %v", err)
	}
	lost, err := s.opts.Backups.RestoreLost(r.Context(), r.Caller, &req)
	return map[string]any{"lost": list(lost)}, err
}

func (s *service) takeOver(r *httpapi.Request) (any, error) {
	return nil, s.opts.Backups.TakeOver(r.Context())
}
