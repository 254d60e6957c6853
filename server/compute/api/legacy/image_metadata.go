package legacy

import (
	"errors"
	"maps"
	"net/http"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/compute/api/request"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/body"
)

func (s *service) imageMetadataRoutes() []httpapi.Route {
	anyone := httpapi.Authenticated("os_compute_api:image-metadata") // Nova only requires a token
	const all, one = "/images/{image_id}/metadata", "/images/{image_id}/metadata/{id}"
	return until(lastImageMetadata, []httpapi.Route{
		{Method: http.MethodGet, Path: all, Rule: anyone, Query: request.NoQuery, Handler: s.listImageMetadata},
		{Method: http.MethodPost, Path: all, Rule: anyone, Body: metadataSchema, Handler: s.createImageMetadata},
		{Method: http.MethodPut, Path: all, Rule: anyone, Body: metadataSchema, Handler: s.replaceImageMetadata},
		{Method: http.MethodGet, Path: one, Rule: anyone, Query: request.NoQuery, Handler: s.showImageMetadata},
		{Method: http.MethodPut, Path: one, Rule: anyone, Body: metaSchema, Handler: s.updateImageMetadata},
		{Method: http.MethodDelete, Path: one, Rule: anyone, Status: http.StatusNoContent,
			Handler: s.deleteImageMetadata},
	})
}

func (s *service) listImageMetadata(r *httpapi.Request) (any, error) {
	i, err := s.Images.Show(r.Context(), r.Caller, r.Vars["image_id"])
	if err != nil {
		return nil, err
	}
	return map[string]any{"metadata": imageMetadata(i)}, nil
}

func (s *service) showImageMetadata(r *httpapi.Request) (any, error) {
	i, err := s.Images.Show(r.Context(), r.Caller, r.Vars["image_id"])
	if err != nil {
		return nil, err
	}
	key := r.Vars["id"]
	v, ok := i.Properties[key]
	if !ok {
		return nil, httpapi.NotFound("The resource could not be found.")
	}
	return map[string]any{"meta": map[string]string{key: v}}, nil
}

var errImageMetadata = httpapi.Forbidden("Image metadata limit exceeded")

// changeProperties edits the properties of the image in the path and returns them. The Image
// service authorizes the caller. Compute's quota limits the number of properties.
func (s *service) changeProperties(r *httpapi.Request, edit func(map[string]string) error) (map[string]string, error) {
	rd, err := r.Core.Read(r.Context())
	if err != nil {
		return nil, err
	}
	limit := instances.GetQuotaLimits(rd, r.Token.ProjectID).MetadataItems
	var now map[string]string
	err = s.Images.ChangeProperties(r.Context(), r.Caller, r.Vars["image_id"], func(m map[string]string) error {
		if err := edit(m); err != nil {
			return err
		}
		if limit >= 0 && int64(len(m)) > limit {
			return errImageMetadata
		}
		now = maps.Clone(m)
		return nil
	})
	switch {
	case structs.IsKind(err, structs.KindTooLarge): // a limit of the Image service
		err = errImageMetadata
	case structs.IsKind(err, structs.KindForbidden) && !errors.Is(err, errImageMetadata):
		err = httpapi.Forbidden("Not authorized for image %s.", r.Vars["image_id"])
	}
	return now, err
}

type metadataBody struct {
	Metadata map[string]string `json:"metadata"`
}

func (s *service) createImageMetadata(r *httpapi.Request) (any, error) {
	body, err := body.Decode[metadataBody](r)
	if err != nil {
		return nil, err
	}
	now, err := s.changeProperties(r, func(m map[string]string) error {
		maps.Copy(m, body.Metadata)
		return nil
	})
	if err != nil {
		return nil, err
	}
	return map[string]any{"metadata": now}, nil
}

func (s *service) replaceImageMetadata(r *httpapi.Request) (any, error) {
	body, err := body.Decode[metadataBody](r)
	if err != nil {
		return nil, err
	}
	now, err := s.changeProperties(r, func(m map[string]string) error {
		clear(m)
		maps.Copy(m, body.Metadata)
		return nil
	})
	if err != nil {
		return nil, err
	}
	return map[string]any{"metadata": now}, nil
}

func (s *service) updateImageMetadata(r *httpapi.Request) (any, error) {
	body, err := body.Decode[struct {
		Meta map[string]string `json:"meta"`
	}](r)
	if err != nil {
		return nil, err
	}
	key := r.Vars["id"]
	value, ok := body.Meta[key]
	if !ok {
		return nil, httpapi.BadRequest("Request body and URI mismatch")
	}
	if _, err := s.changeProperties(r, func(m map[string]string) error {
		m[key] = value
		return nil
	}); err != nil {
		return nil, err
	}
	return map[string]any{"meta": body.Meta}, nil
}

func (s *service) deleteImageMetadata(r *httpapi.Request) (any, error) {
	key := r.Vars["id"]
	_, err := s.changeProperties(r, func(m map[string]string) error {
		if _, ok := m[key]; !ok {
			return httpapi.NotFound("Invalid metadata key")
		}
		delete(m, key)
		return nil
	})
	return nil, err
}
