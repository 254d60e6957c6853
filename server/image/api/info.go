package api

import (
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/image/store"
)

// importInfo answers GET /v2/info/import.
func (s *service) importInfo(*httpapi.Request) (any, error) {
	return object{"import-methods": object{"description": "Import methods available.", "type": "array",
		"value": s.images.ImportMethods()}}, nil
}

// storesInfo answers GET /v2/info/stores.
func (s *service) storesInfo(*httpapi.Request) (any, error) {
	return object{"stores": s.stores(func(object, store.Info) {})}, nil
}

// storesDetail answers GET /v2/info/stores/detail.
func (s *service) storesDetail(*httpapi.Request) (any, error) {
	return object{"stores": s.stores(func(o object, i store.Info) {
		o["type"], o["weight"], o["properties"] = i.Type, 0, i.Properties
	})}, nil
}

func (s *service) stores(more func(object, store.Info)) []object {
	out := []object{}
	for _, st := range s.opts.Stores.All() {
		i := st.Info()
		o := object{"id": i.ID}
		if i.Description != "" {
			o["description"] = i.Description
		}
		if i.ID == s.opts.Stores.Default() {
			o["default"] = "true"
		}
		more(o, i)
		out = append(out, o)
	}
	return out
}

// usage answers GET /v2/info/usage.
func (s *service) usage(r *httpapi.Request) (any, error) {
	used, limits, err := s.images.Usage(r.Context(), r.Caller)
	if err != nil {
		return nil, err
	}
	out := object{}
	for _, name := range images.ImageLimitNames {
		out[name] = object{"usage": used[name], "limit": limits.Of(name)}
	}
	return object{"usage": out}, nil
}
