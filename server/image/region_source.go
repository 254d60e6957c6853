package image

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/internal/uuids"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/regions"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/image/importer"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// Regions reaches the Image services of a federation. region.Link implements it.
type Regions interface {
	importer.Regions
	// Transport sends requests to a region.
	Transport(region string) http.RoundTripper
}

// maxDescription limits the answers of another region about its images.
const maxDescription = 32 << 20

// remote is the Image service of a region, as a caller may use it.
type remote struct {
	region    string
	token     policy.Secret
	transport http.RoundTripper
}

// ImportMethods returns the enabled methods, without glance-download in a cluster that is in no federation.
func (s *Service) ImportMethods() []string {
	return slices.DeleteFunc(slices.Clone(s.opts.ImportMethods), func(method string) bool {
		return method == images.ImportRegion && regions.GetFederation(s.core.Stale()) == nil
	})
}

// remote returns KindInvalid for an unknown region.
func (s *Service) remote(caller policy.Caller, region string) (*remote, error) {
	if _, err := regions.Find(s.core.Stale(), region); err != nil {
		return nil, invalid("%v", err)
	}
	if s.opts.Regions == nil || !slices.Contains(s.opts.ImportMethods, images.ImportRegion) {
		return nil, invalid("The import method '%s' is not enabled in region %s.", images.ImportRegion,
			regions.Own(s.core.Stale()))
	}
	return &remote{region, caller.Token, s.opts.Regions.Transport(region)}, nil
}

// get returns the header and body of a successful answer below /v2/images. header has names and values.
func (r *remote) get(ctx context.Context, path string, header ...string) (http.Header, []byte, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://region/image/v2/images"+path, nil)
	if err != nil {
		return nil, nil, err
	}
	header = append(header, "X-Auth-Token", r.token.Reveal(), "Accept", "application/json")
	for pair := range slices.Chunk(header, 2) {
		request.Header.Set(pair[0], pair[1])
	}
	answer, err := r.transport.RoundTrip(request)
	if err != nil {
		return nil, nil, err
	}
	defer func() { _ = answer.Body.Close() }()
	body, err := io.ReadAll(io.LimitReader(answer.Body, maxDescription))
	switch status := answer.StatusCode; {
	case status == http.StatusNotFound:
		return nil, nil, notFound("Region %s has no such image in its own Image service.", r.region)
	case status == http.StatusUnauthorized || status == http.StatusForbidden:
		return nil, nil, forbidden("Region %s does not allow you to download the image. It allows nobody that for "+
			"a snapshot of an encrypted disk.", r.region)
	case err != nil || status >= http.StatusMultipleChoices:
		return nil, nil, structs.Errorf(structs.KindUnavailable, "Region %s cannot send the image now (HTTP %d).",
			r.region, status)
	}
	return answer.Header, body, nil
}

// describe returns an active image after the region has authorized the caller's download of it.
func (r *remote) describe(ctx context.Context, id string) (*images.Image, error) {
	if !uuids.Valid(id) {
		return nil, invalid("Remote image id does not look like a UUID: %.80s", id)
	}
	_, body, err := r.get(ctx, "/"+url.PathEscape(id))
	if err != nil {
		return nil, err
	}
	i, err := decodeImage(body)
	switch {
	case err != nil:
		return nil, structs.Errorf(structs.KindUnavailable, "Region %s has sent a malformed image: %v", r.region, err)
	case i.Status != images.ImageActive:
		return nil, conflict("Image %s is %s in region %s (want active).", i.ID, i.Status, r.region)
	case i.SHA512 == "" || i.Size == 0:
		return nil, conflict("Image %s has no data of its own in region %s.", i.ID, r.region)
	}
	header, _, err := r.get(ctx, "/"+url.PathEscape(id)+"/file", "Range", "bytes=0-0")
	if err != nil {
		return nil, err
	}
	if header.Get("Etag") != `"`+i.SHA512+`"` {
		return nil, conflict("Image %s was replaced in region %s meanwhile.", i.ID, r.region)
	}
	return i, nil
}

// find is describe for an id, or for the name of exactly one active image in the caller's list.
func (r *remote) find(ctx context.Context, name string) (*images.Image, error) {
	if uuids.Valid(name) {
		return r.describe(ctx, name)
	}
	_, body, err := r.get(ctx, "?"+url.Values{"name": {"eq:" + name}, "status": {"active"}, "limit": {"2"}}.Encode())
	if err != nil {
		return nil, err
	}
	var list struct{ Images []struct{ ID string } }
	if json.Unmarshal(body, &list) != nil || len(list.Images) != 1 {
		return nil, notFound("Region %s has not exactly one image with the name %.80q.", r.region, name)
	}
	return r.describe(ctx, list.Images[0].ID)
}

// decodeImage reads an image as the API shows it.
func decodeImage(body []byte) (*images.Image, error) {
	var v struct {
		ID              structs.ImageID    `json:"id"`
		Name            string             `json:"name"`
		Owner           structs.ProjectID  `json:"owner"`
		Visibility      string             `json:"visibility"`
		Status          images.ImageStatus `json:"status"`
		DiskFormat      string             `json:"disk_format"`
		ContainerFormat string             `json:"container_format"`
		MinDisk         int64              `json:"min_disk"`
		MinRAM          int64              `json:"min_ram"`
		Hidden          bool               `json:"os_hidden"`
		Tags            []string           `json:"tags"`
		Size            int64              `json:"size"`
		VirtualSize     int64              `json:"virtual_size"`
		MD5             string             `json:"checksum"`
		SHA512          string             `json:"os_hash_value"`
	}
	var all map[string]any
	if err := json.Unmarshal(body, &all); err != nil {
		return nil, err
	}
	// Properties are taken out first, because json would read one with the name "Size" as the attribute.
	properties := map[string]string{}
	for name, value := range all {
		if text, ok := value.(string); ok && IsProperty(name) {
			properties[name] = text
			delete(all, name)
		}
	}
	attributes, _ := json.Marshal(all) // it was decoded
	err := json.Unmarshal(attributes, &v)
	return &images.Image{ID: v.ID, Name: v.Name, ProjectID: v.Owner, Visibility: v.Visibility, Status: v.Status,
		DiskFormat: v.DiskFormat, ContainerFormat: v.ContainerFormat, MinDiskGiB: v.MinDisk, MinMemoryMiB: v.MinRAM,
		Hidden: v.Hidden, Tags: v.Tags, Properties: properties, Size: v.Size, VirtualSize: v.VirtualSize, MD5: v.MD5,
		SHA512: v.SHA512}, err
}

// sourceOf returns the image that an import with the method glance-download names, or nil for another method.
func (s *Service) sourceOf(ctx context.Context, caller policy.Caller, spec *ImportSpec) (*images.Image, error) {
	switch {
	case spec.Method != images.ImportRegion || spec.source != nil:
		return spec.source, nil
	case spec.Region == "":
		return nil, invalid("'glance_region' needs to be set for glance-download import method")
	case spec.RegionImageID == "":
		return nil, invalid("'glance_image_id' needs to be set for glance-download import method")
	}
	from, err := s.remote(caller, spec.Region)
	if err != nil {
		return nil, err
	}
	source, err := from.describe(ctx, spec.RegionImageID)
	if structs.IsKind(err, structs.KindNotFound) { // 404 would be about the image of the path
		return nil, invalid("%v", err)
	}
	return source, err
}

// importedPrefixes select the properties that glance-download takes from its source, as Glance's default does.
var importedPrefixes = []string{"hw_", "trait:", "os_distro", "os_secure_boot", "os_type"}

// inherit gives an image the formats of its source, and the properties that guests depend on.
func (s *Service) inherit(i, source *images.Image) error {
	old := i.Copy()
	i.DiskFormat, i.ContainerFormat = source.DiskFormat, source.ContainerFormat
	for name, value := range source.Properties {
		if slices.ContainsFunc(importedPrefixes, func(prefix string) bool { return strings.HasPrefix(name, prefix) }) {
			i.SetProperty(name, value)
		}
	}
	return s.checkLimits(old, i)
}
