package native

import (
	"cmp"
	"io"
	"net/http"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/imagefile"
	"github.com/kilonova-cloud/kilonova/nomadlike/inspect"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

var ruleUnpackImage = policy.Define("kilonova:images:unpack", policy.MemberOrAdmin)

func (s *service) imageFileRoutes() []httpapi.Route {
	return []httpapi.Route{
		{Method: http.MethodGet, Path: "/distributions", Rule: httpapi.ReaderOrAdmin("kilonova:distributions:list"),
			Query: noQuery, Handler: listDistributions,
			Doc: doc("listDistributions", "List the known cloud images", listOf[api.Distribution]("distributions"))},
		{Method: http.MethodPut, Path: "/images/{id}/file", Rule: ruleUnpackImage, Raw: true,
			Query:  onlyParameter(`"name": {"type": "string", "maxLength": 255}`),
			Status: http.StatusNoContent, Handler: s.unpackImage,
			Doc: doc("uploadImage", "Unpack a file, and store it as the data of a queued image", nil).Taking(binary)},
	}
}

func listDistributions(*httpapi.Request) (any, error) {
	var all []api.Distribution
	for _, d := range imagefile.Distributions {
		image, sums := d.URLs("")
		all = append(all, api.Distribution{Name: d.Name(), Root: d.Root, URL: image, SumsURL: sums,
			DiskFormat: inspect.QCOW2, MinDiskGiB: d.MinDisk, MinRAMMiB: d.MinRAM, Properties: d.Properties()})
	}
	return map[string]any{"distributions": all}, nil
}

func (s *service) unpackImage(r *httpapi.Request) (any, error) {
	if r.Caller.ProjectID == "" { // as in the Image API
		return nil, httpapi.Forbidden("images belong to projects (want a token for a project)")
	}
	if s.opts.Images == nil {
		return nil, httpapi.Conflict("this region has an external Glance (want `kilonova image create`)")
	}
	name := r.Query().Get("name")
	return nil, receiveUpload(r, func(data io.Reader) error {
		source := &imagefile.Source{Reader: data, Name: cmp.Or(name, "the file"), FileName: name}
		return s.uploads.Store(r.Context(), s.opts.Images, r.Caller, requestedImage(r), source)
	})
}
