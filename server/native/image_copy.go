package native

import (
	"net/http"
	"strings"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/body"
)

func (s *service) imageCopyRoutes() []httpapi.Route {
	const path = "/image-copies/{id}"
	return []httpapi.Route{
		{Method: http.MethodGet, Path: path, Rule: httpapi.ReaderOrAdmin("kilonova:image_copies:show"),
			Query: noQuery, Handler: s.showImageCopy,
			Doc: doc("getImageCopy", "Show how far the copy of an image has come", api.ImageCopy{})},
		{Method: http.MethodPut, Path: path, Rule: httpapi.MemberOrAdmin("kilonova:image_copies:create"),
			Query: noQuery, Body: schemaOf[api.ImageCopyRequest]("from"), Handler: s.copyImage,
			Doc: doc("copyImage", "Begin to copy an image from another region", api.ImageCopy{})}}
}

var errExternalImages = structs.Errorf(structs.KindConflict,
	"this region has an external Glance (want its import method glance-download)")

func requestedImage(r *httpapi.Request) structs.ImageID {
	return structs.ImageID(strings.ToLower(r.Vars["id"]))
}

func (s *service) copyImage(r *httpapi.Request) (any, error) {
	if s.opts.Images == nil {
		return nil, errExternalImages
	}
	in, err := body.Decode[api.ImageCopyRequest](r)
	if err != nil {
		return nil, err
	}
	if err := s.opts.Images.CopyFrom(r.Context(), r.Caller, in.From, requestedImage(r)); err != nil {
		return nil, err
	}
	return s.showImageCopy(r)
}

func (s *service) showImageCopy(r *httpapi.Request) (any, error) {
	if s.opts.Images == nil {
		return nil, errExternalImages
	}
	i, err := s.opts.Images.Show(r.Context(), r.Caller, requestedImage(r))
	if err != nil {
		return nil, err
	}
	v := api.ImageCopy{ID: string(i.ID), Name: i.Name, Owner: string(i.ProjectID), Visibility: i.Visibility,
		Status: string(i.Status)}
	if i.Status != images.ImageQueued {
		return v, nil
	}
	tasks, err := s.opts.Images.Tasks(r.Context(), r.Caller, i.ID)
	if v.Reason = "its import has not begun"; len(tasks) > 0 {
		v.Reason = tasks[0].Message
	}
	return v, err
}
