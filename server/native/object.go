package native

import (
	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
)

func (s *service) lostObjects(r *httpapi.Request) (any, error) {
	out := []api.LostObject{}
	if s.opts.LostObjects != nil {
		lost, err := s.opts.LostObjects(r.Context())
		if err != nil {
			return nil, err
		}
		for _, o := range lost {
			out = append(out, api.LostObject{ProjectID: string(o.Bucket.ProjectID), Bucket: o.Bucket.Name, Key: o.Key,
				Size: o.Size, Version: o.Bucket.VersionOf(o.Object)})
		}
	}
	return map[string]any{"objects": out}, nil
}
