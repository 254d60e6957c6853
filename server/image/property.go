package image

import (
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

var (
	// attributes are the attributes that clients may write. All other names are properties.
	attributes = []string{"name", "visibility", "protected", "os_hidden", "owner", "container_format", "disk_format",
		"tags", "min_ram", "min_disk"}
	readOnlyNames = []string{"created_at", "updated_at", "status", "checksum", "size", "virtual_size", "direct_url",
		"self", "file", "schema", "stores", "id", "os_hash_algo", "os_hash_value"}
	reservedNames     = []string{"location", "deleted", "deleted_at"}
	reservedNamespace = "os_glance"
)

func isAttribute(name string) bool { return slices.Contains(attributes, name) }

// ReadOnly returns the error for an attribute that only the service writes.
func ReadOnly(name string) error { return forbidden("Attribute '%s' is read-only.", name) }

func reserved(name string) error { return forbidden("Attribute '%s' is reserved.", name) }

// CheckName returns an error if clients may not write an attribute or property of that name.
func CheckName(name string) error {
	if slices.Contains(readOnlyNames, name) {
		return ReadOnly(name)
	}
	return CheckPropertyName(name)
}

// CheckPropertyName is CheckName without the attributes that only the service writes.
func CheckPropertyName(name string) error {
	switch {
	case slices.Contains(reservedNames, name), strings.HasPrefix(name, reservedNamespace):
		return reserved(name)
	case name == "":
		return invalid("A property needs a name.")
	case utf8.RuneCountInString(name) > 255:
		return invalid("Custom property should not be greater than 255 characters.")
	}
	return nil
}

// IsProperty reports whether clients may write a property of that name: it is neither an attribute
// of images nor reserved for the Image service.
func IsProperty(name string) bool {
	return name != "locations" && !isAttribute(name) && CheckName(name) == nil
}

// CheckPropertyNames returns an error of KindForbidden if a property differs whose name clients may
// not write.
func CheckPropertyNames(old, now map[string]string) error {
	for _, properties := range []map[string]string{old, now} {
		for name := range properties {
			before, had := old[name]
			if value, has := now[name]; (had != has || before != value) && !IsProperty(name) {
				return ReadOnly(name)
			}
		}
	}
	return nil
}

// set writes an attribute or a property. It does not check whether the caller may do so.
func set(i *images.Image, name string, value any) error {
	if err := CheckName(name); err != nil {
		return err
	}
	switch name {
	case "locations":
		return reserved(name)
	case "name":
		return assign(&i.Name, name, value)
	case "protected":
		return assign(&i.Protected, name, value)
	case "os_hidden":
		return assign(&i.Hidden, name, value)
	case "min_disk":
		return assign(&i.MinDiskGiB, name, value)
	case "min_ram":
		return assign(&i.MinMemoryMiB, name, value)
	case "visibility":
		return assign(&i.Visibility, name, value)
	case "disk_format":
		return assign(&i.DiskFormat, name, value)
	case "container_format":
		return assign(&i.ContainerFormat, name, value)
	case "owner":
		var owner string
		err := assign(&owner, name, value)
		i.ProjectID = structs.ProjectID(owner)
		return err
	case "tags":
		var tags []string
		err := assign(&tags, name, value)
		i.Tags = slices.Compact(slices.Sorted(slices.Values(tags)))
		return err
	}
	if value == nil {
		delete(i.Properties, name)
		return nil
	}
	if i.Properties == nil {
		i.Properties = map[string]string{}
	}
	property := ""
	err := assign(&property, name, value)
	i.Properties[name] = property
	return err
}

// assign stores a value of type T, or the zero value for nil.
func assign[T any](to *T, name string, value any) error {
	v, ok := value.(T)
	if !ok && value != nil {
		return invalid("invalid value %v of %s (want %T)", value, name, v)
	}
	*to = v
	return nil
}
