package legacy

import (
	"cmp"
	"net/http"
	"strconv"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/compute/api/request"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/body"
	"github.com/kilonova-cloud/kilonova/server/httpapi/schema"
	"github.com/kilonova-cloud/kilonova/server/internal/oslo"
)

func (s *service) imageRoutes() []httpapi.Route {
	anyone := httpapi.Authenticated("os_compute_api:images") // Nova only requires a token
	return until(lastProxy, []httpapi.Route{
		{Method: http.MethodGet, Path: "/images", Rule: anyone, Query: imageListQuery,
			Handler: s.listImages(s.imageBasic)},
		{Method: http.MethodGet, Path: "/images/detail", Rule: anyone, Query: imageListQuery,
			Handler: s.listImages(s.imageView)},
		{Method: http.MethodGet, Path: "/images/{id}", Rule: anyone, Query: request.NoQuery, Handler: s.showImage},
		{Method: http.MethodDelete, Path: "/images/{id}", Rule: anyone, Status: http.StatusNoContent,
			Handler: s.deleteImage},
	})
}

func (s *service) imageLinks(r *httpapi.Request, id structs.ImageID) []httpapi.Link {
	return append(r.Links("images", string(id)), httpapi.Link{Rel: "alternate", Type: "application/vnd.openstack.image",
		Href: ImageEndpoint(r, s.Images) + "/images/" + string(id)})
}

// ImageEndpoint returns the URL of the Image service as the client reaches it, without a version.
func ImageEndpoint(r *httpapi.Request, images compute.Images) string {
	return cmp.Or(images.Endpoint(), r.RootURL()+"/image")
}

func (s *service) imageBasic(r *httpapi.Request, i *images.Image) map[string]any {
	return map[string]any{"id": i.ID, "name": i.Name, "links": s.imageLinks(r, i.ID)}
}

// imageStates maps the statuses of images to Nova's status and progress.
var imageStates = map[images.ImageStatus]struct {
	status   string
	progress int
}{
	images.ImageActive:  {"ACTIVE", 100},
	images.ImageQueued:  {"SAVING", 25},
	images.ImageSaving:  {"SAVING", 50},
	images.ImageDeleted: {"DELETED", 0},
}

func (s *service) imageView(r *httpapi.Request, i *images.Image) map[string]any {
	v := s.imageBasic(r, i)
	state, known := imageStates[i.Status]
	if !known {
		state.status = "UNKNOWN"
	}
	v["status"], v["progress"] = state.status, state.progress
	v["minRam"], v["minDisk"], v["metadata"] = i.MinMemoryMiB, i.MinDiskGiB, imageMetadata(i)
	v["created"], v["updated"] = i.CreatedAt.Time().Format(body.SecondsLayout),
		imageUpdated(i).Time().Format(body.SecondsLayout)
	v["OS-EXT-IMG-SIZE:size"] = i.Size
	if id, ok := i.Properties["instance_uuid"]; ok { // the instance that a snapshot was made from
		v["server"] = map[string]any{"id": id, "links": r.Links("servers", id)}
	}
	if auto, ok := i.Properties["auto_disk_config"]; ok {
		v["OS-DCF:diskConfig"] = "MANUAL"
		if on, _ := oslo.ParseBool(auto); on {
			v["OS-DCF:diskConfig"] = "AUTO"
		}
	}
	return v
}

func imageUpdated(i *images.Image) structs.Time { return max(i.CreatedAt, i.UpdatedAt) }

func imageMetadata(i *images.Image) map[string]string {
	if i.Properties == nil {
		return map[string]string{}
	}
	return i.Properties
}

func (s *service) showImage(r *httpapi.Request) (any, error) {
	i, err := s.Images.Show(r.Context(), r.Caller, r.Vars["id"])
	if err != nil {
		return nil, err
	}
	return map[string]any{"image": s.imageView(r, i)}, nil
}

func (s *service) deleteImage(r *httpapi.Request) (any, error) {
	err := s.Images.Delete(r.Context(), r.Caller, r.Vars["id"])
	if structs.IsKind(err, structs.KindForbidden) { // another project's, or protected
		err = httpapi.Forbidden("You are not allowed to delete the image.")
	}
	return nil, err
}

// listImages returns the images that Glance lists for the caller: without hidden images and other
// projects' community images.
func (s *service) listImages(view func(*httpapi.Request, *images.Image) map[string]any) httpapi.Handler {
	return func(r *httpapi.Request) (any, error) {
		p, err := r.Page()
		if err != nil {
			return nil, err
		}
		matches, err := imageFilter(r)
		if err != nil {
			return nil, err
		}
		listed, err := s.Images.List(r.Context(), r.Caller, p.Marker)
		if err != nil {
			return nil, err
		}
		found, err := httpapi.Paginate(func(yield func(*images.Image) bool) {
			for i := range listed {
				if (matches(i) || string(i.ID) == p.Marker) && !yield(i) {
					return
				}
			}
		}, p, func(i *images.Image) string { return string(i.ID) })
		if err != nil {
			return nil, err
		}
		if n := images.FitPage(found); n < len(found) {
			found, p.Limit = found[:n], n
		}
		list := make([]map[string]any, len(found))
		for n, i := range found {
			list[n] = view(r, i)
		}
		answer := map[string]any{"images": list}
		if n := len(found); n > 0 {
			if next := r.NextLinks(p, n, string(found[n-1].ID)); next != nil {
				answer["images_links"] = next
			}
		}
		return answer, nil
	}
}

// imageFilter returns a test for all filters in the query.
func imageFilter(r *httpapi.Request) (func(*images.Image) bool, error) {
	var tests []func(*images.Image) bool
	for key, values := range r.Query() {
		test, err := imageTest(key, body.Last(values))
		if err != nil {
			return nil, err
		}
		if test != nil {
			tests = append(tests, test)
		}
	}
	return func(i *images.Image) bool {
		for _, t := range tests {
			if !t(i) {
				return false
			}
		}
		return true
	}, nil
}

// imageTest returns the test for one parameter, or nil if the parameter is not a filter.
func imageTest(key, value string) (func(*images.Image) bool, error) {
	property := func(name, want string) func(*images.Image) bool {
		return func(i *images.Image) bool { v, ok := i.Properties[name]; return ok && v == want }
	}
	number := func(get func(*images.Image) int64) (func(*images.Image) bool, error) {
		n, err := strconv.ParseInt(strings.TrimSpace(value), 10, 64)
		if err != nil {
			return nil, httpapi.BadRequest("Invalid %s filter [%s]", key, value)
		}
		return func(i *images.Image) bool { return get(i) == n }, nil
	}
	switch key {
	case "name":
		return func(i *images.Image) bool { return i.Name == value }, nil
	case "status":
		status := images.ImageStatus(strings.ToLower(value))
		return func(i *images.Image) bool { return i.Status == status }, nil
	case "changes-since":
		at, err := schema.ParseTime(value)
		if err != nil {
			return nil, httpapi.BadRequest("Invalid changes-since filter [%s]", value)
		}
		since := structs.TimeOf(at)
		return func(i *images.Image) bool { return imageUpdated(i) >= since }, nil
	case "server":
		return property("instance_uuid", value[strings.LastIndexByte(value, '/')+1:]), nil
	case "type":
		return property("image_type", value), nil
	case "minRam":
		return number(func(i *images.Image) int64 { return i.MinMemoryMiB })
	case "minDisk":
		return number(func(i *images.Image) int64 { return i.MinDiskGiB })
	}
	if name, ok := strings.CutPrefix(key, "property-"); ok {
		return property(name, value), nil
	}
	return nil, nil
}
