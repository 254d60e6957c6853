package images

import (
	"maps"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// The names of what a project's images are limited in: Glance's among Keystone's unified limits.
const (
	ImageSizeTotal      = "image_size_total"      // MiB of data
	ImageStageTotal     = "image_stage_total"     // MiB of data that are staged for an import
	ImageCountTotal     = "image_count_total"     // images
	ImageCountUploading = "image_count_uploading" // images whose data are arriving
)

// ImageLimitNames are all of them.
var ImageLimitNames = []string{ImageSizeTotal, ImageStageTotal, ImageCountTotal, ImageCountUploading}

// ImageLimits are a project's limits by name. One that is absent, or -1, is none.
type ImageLimits map[string]int64

// Of returns a limit, -1 for none.
func (l ImageLimits) Of(name string) int64 {
	if n, ok := l[name]; ok {
		return n
	}
	return -1
}

// ImageUsage is what a project's images come to, by the names of the limits.
type ImageUsage map[string]int64

// GetImageLimits returns the limits of a project's images: its own of the Image service's
// resources, the registered ones (Keystone's unified limits), and what the settings say for the
// rest.
func GetImageLimits(r state.Reader, p structs.ProjectID, settings ImageLimits) ImageLimits {
	out := ImageLimits{}
	maps.Copy(out, settings)
	unified := identities.RegisteredDefaults(r, identities.ImageServiceID)
	if p != "" && unified != nil { // "" is no project: what has it are the limits of domains
		maps.Copy(unified, identities.ProjectLimits(r, identities.ImageServiceID, p))
	}
	for _, name := range ImageLimitNames {
		if n, is := unified[name]; is {
			out[name] = n
		}
	}
	return out
}
