package glance

import (
	"encoding/json"
	"slices"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/image"
)

// record is an image in Glance's API.
type record struct {
	ID              string     `json:"id"`
	Name            *string    `json:"name"`
	Owner           *string    `json:"owner"`
	Status          string     `json:"status"`
	Visibility      string     `json:"visibility"`
	DiskFormat      *string    `json:"disk_format"`
	ContainerFormat *string    `json:"container_format"`
	MinDisk         int64      `json:"min_disk"`
	MinRAM          int64      `json:"min_ram"`
	Protected       bool       `json:"protected"`
	Hidden          bool       `json:"os_hidden"`
	Tags            []string   `json:"tags"`
	Size            *int64     `json:"size"`
	VirtualSize     *int64     `json:"virtual_size"`
	Checksum        *string    `json:"checksum"`
	HashAlgo        *string    `json:"os_hash_algo"`
	HashValue       *string    `json:"os_hash_value"`
	CreatedAt       string     `json:"created_at"`
	UpdatedAt       string     `json:"updated_at"`
	DirectURL       string     `json:"direct_url"`
	Locations       []location `json:"locations"`

	properties map[string]string
}

type location struct {
	URL string `json:"url"`
}

// attributes are the fields of an image that are not user-defined properties.
var attributes = []string{"id", "name", "owner", "status", "visibility", "disk_format", "container_format", "min_disk",
	"min_ram", "protected", "os_hidden", "tags", "size",
	"virtual_size", "checksum", "os_hash_algo", "os_hash_value", "created_at", "updated_at", "file", "self", "schema",
	"direct_url", "locations", "stores"}

// UnmarshalJSON decodes the attributes. All other string fields become properties.
func (v *record) UnmarshalJSON(b []byte) error {
	type plain record
	if err := json.Unmarshal(b, (*plain)(v)); err != nil {
		return err
	}
	var all map[string]any
	if err := json.Unmarshal(b, &all); err != nil {
		return err
	}
	v.properties = map[string]string{}
	for name, value := range all {
		if text, ok := value.(string); ok && !slices.Contains(attributes, name) {
			v.properties[name] = text
		}
	}
	return nil
}

// value returns *p, or the zero value if p is nil.
func value[T any](p *T) (v T) {
	if p != nil {
		v = *p
	}
	return v
}

// sha512Algo is Glance's name for SHA-512, its default hash and the one that Kilonova verifies.
const sha512Algo = "sha512"

// image converts the record to the stored entity.
func (v *record) image() *images.Image {
	i := &images.Image{ID: structs.ImageID(v.ID), Name: value(v.Name), ProjectID: structs.ProjectID(value(v.Owner)),
		Status: images.ImageStatus(v.Status), Visibility: v.Visibility,
		DiskFormat: value(v.DiskFormat), ContainerFormat: value(v.ContainerFormat), MinDiskGiB: v.MinDisk,
		MinMemoryMiB: v.MinRAM, Protected: v.Protected, Hidden: v.Hidden,
		Tags: v.Tags, Size: value(v.Size), VirtualSize: value(v.VirtualSize), MD5: value(v.Checksum),
		Properties: v.properties, CreatedAt: at(v.CreatedAt), UpdatedAt: at(v.UpdatedAt),
		External: true, Stores: []string{images.StoreGlance}}
	if len(i.Tags) == 0 { // the state returns nil for empty lists and maps
		i.Tags = nil
	}
	if len(i.Properties) == 0 {
		i.Properties = nil
	}
	for _, l := range append([]location{{v.DirectURL}}, v.Locations...) { // other schemes can have passwords
		if strings.HasPrefix(l.URL, "rbd://") && !slices.Contains(i.RBDLocations, l.URL) {
			i.RBDLocations = append(i.RBDLocations, l.URL)
		}
	}
	if value(v.HashAlgo) == sha512Algo {
		i.SHA512 = strings.ToLower(value(v.HashValue))
	}
	return i
}

// at parses a time; an invalid one becomes 0.
func at(text string) structs.Time {
	t, err := time.Parse(time.RFC3339, text)
	if err != nil {
		return 0
	}
	return structs.TimeOf(t)
}

// creation returns the request body that creates an image.
func creation(i *images.Image) map[string]any {
	body := map[string]any{}
	for k, v := range i.Properties {
		if image.IsProperty(k) {
			body[k] = v
		}
	}
	body["id"], body["name"], body["visibility"] = i.ID, i.Name, i.Visibility
	body["disk_format"], body["container_format"] = i.DiskFormat, i.ContainerFormat
	body["min_disk"], body["min_ram"] = i.MinDiskGiB, i.MinMemoryMiB
	body["protected"] = i.Protected
	if i.Tags != nil {
		body["tags"] = i.Tags
	}
	return body
}

// operation is one change of a JSON patch.
type operation struct {
	Op    string `json:"op"`
	Path  string `json:"path"`
	Value any    `json:"value,omitempty"`
}

// pointer escapes a name for a JSON pointer.
var pointer = strings.NewReplacer("~", "~0", "/", "~1")

// patchOf returns the JSON patch that changes the properties from one map to the other.
func patchOf(from, to map[string]string) (ops []operation) {
	for k, v := range to {
		old, had := from[k]
		switch {
		case !had:
			ops = append(ops, operation{"add", "/" + pointer.Replace(k), v})
		case old != v:
			ops = append(ops, operation{"replace", "/" + pointer.Replace(k), v})
		}
	}
	for k := range from {
		if _, has := to[k]; !has {
			ops = append(ops, operation{Op: "remove", Path: "/" + pointer.Replace(k)})
		}
	}
	slices.SortFunc(ops, func(a, b operation) int { return strings.Compare(a.Path, b.Path) })
	return ops
}
