package image

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// ImportSpec describes an import. At most one of Store, Stores and AllStores may be set; without
// them the data goes to the default store.
type ImportSpec struct {
	Method    string               // images.ImportDirect, ImportDownload, ImportCopy or ImportRegion
	URI       string               // for ImportDownload
	Object    *images.ObjectSource // for ImportDownload, instead of URI; ImportMethods do not apply to it
	Store     string
	Stores    []string
	AllStores bool
	// AllMustSucceed makes the import fail if one of the stores fails. Otherwise the image becomes
	// active with the first store that has the data.
	AllMustSucceed bool
	Request        string // JSON that the task shows as its input
	// Region and RegionImageID name the source of ImportRegion.
	Region, RegionImageID string

	source *images.Image // that image, if its region has authorized the download already
}

// Import begins an import and returns once it is recorded as a task. The engine in Options.Imports
// does the work.
func (s *Service) Import(ctx context.Context, caller policy.Caller, id structs.ImageID, spec ImportSpec) error {
	if spec.Object == nil && !slices.Contains(s.opts.ImportMethods, spec.Method) {
		return invalid("Unknown import method name '%s'.", spec.Method)
	}
	a := access{caller}
	rd, err := s.core.Read(ctx)
	if err != nil {
		return err
	}
	i := images.GetImage(rd, id)
	if !a.visible(rd, i) || !a.mayShow(i) {
		return noImage(id)
	}
	if err := a.importable(spec.Method, i); err != nil {
		return err
	}
	stores, err := s.importStores(&spec, i)
	if err != nil {
		return err
	}
	if len(stores) == 0 {
		return s.reportCopied(ctx, i.ID)
	}
	if spec.Method == images.ImportDownload && spec.Object == nil &&
		(spec.URI == "" || s.opts.Fetch.Check(spec.URI) != nil) {
		return invalid("URI for web-download does not pass filtering: %s", cmp.Or(spec.URI, "None"))
	}
	source, err := s.sourceOf(ctx, caller, &spec)
	if err != nil {
		return err
	}
	at := structs.TimeOf(time.Now())
	t := images.ImageTask{ID: structs.ImageTaskID(nomadlike.NewUUID()), ImageID: i.ID, ProjectID: caller.ProjectID,
		UserID: caller.UserID, RequestID: caller.RequestID,
		Status: images.ImageTaskPending, Method: spec.Method, URI: spec.URI, Stores: stores,
		AllMust: spec.AllMustSucceed, Object: spec.Object,
		Body: spec.Request, ServerID: s.core.Cluster().ServerID,
		CreatedAt: at, UpdatedAt: at, ExpireAfter: int64(s.opts.TaskTTL)}
	if source != nil {
		t.Source = &images.RegionSource{Region: spec.Region, SHA512: source.SHA512, Size: source.Size}
	}
	_, err = update(ctx, s.core, i.ID, noImage(i.ID), func(_ state.Reader, i *images.Image) error {
		if err := a.importable(spec.Method, i); err != nil {
			return err
		}
		if source != nil {
			if err := s.inherit(i, source); err != nil {
				return err
			}
		}
		i.TaskID = t.ID
		if spec.Method != images.ImportCopy {
			i.Status = images.ImageImporting
		}
		failed := strings.FieldsFunc(i.Properties[images.PropertyFailedImport], func(c rune) bool { return c == ',' })
		i.SetProperty(images.PropertyImporting, strings.Join(stores, ","))
		i.SetProperty(images.PropertyFailedImport,
			strings.Join(slices.DeleteFunc(failed, func(id string) bool { return slices.Contains(stores, id) }), ","))
		return nil
	}, func(rd state.Reader, i *images.Image, index uint64) error {
		_, err := images.ImageImportBegin.Propose(ctx, s.core, &images.ImageImportRequest{
			Task: t, Image: *i, IfIndex: index, Limits: s.limits(rd, i.ProjectID)})
		return err
	})
	return err
}

// reportCopied ends the copy of an image that all stores have already. Clients wait for its empty
// lists of pending and failed stores.
func (s *Service) reportCopied(ctx context.Context, id structs.ImageID) error {
	_, err := update(ctx, s.core, id, noImage(id), func(_ state.Reader, i *images.Image) error {
		if i.TaskID == "" { // a task that has begun meanwhile reports by itself
			i.SetProperty(images.PropertyImporting, "")
			i.SetProperty(images.PropertyFailedImport, "")
		}
		return nil
	}, replace(ctx, s.core))
	return err
}

// importable checks the state of an image and then the rules for the caller, in Glance's order.
func (a access) importable(method string, i *images.Image) error {
	copies := method == images.ImportCopy
	switch {
	case i.Status == images.ImageActive && !copies:
		return conflict("Image with status active cannot be target for import")
	case i.Status != images.ImageActive && copies:
		return conflict("Only images with status active can be targeted for copying")
	case i.Encrypted && !copies:
		return errHostWrites(i)
	case i.Status != images.ImageQueued && (method == images.ImportDownload || method == images.ImportRegion):
		return conflict("Image needs to be in 'queued' state to use '%s' method", method)
	case method == images.ImportDirect && (i.Status != images.ImageUploading || !i.Staged()):
		return conflict("Image needs to be staged before 'glance-direct' method can be used")
	case method == images.ImportRegion: // the source has the formats
	case i.ContainerFormat == "":
		return conflict("'container_format' needs to be set before import")
	case i.DiskFormat == "":
		return conflict("'disk_format' needs to be set before import")
	}
	rule := RuleModify
	if copies {
		rule = ruleCopy
	}
	if err := a.allow(rule, i); err != nil {
		return err
	}
	if i.TaskID != "" {
		return conflict("Image has active task")
	}
	return nil
}

// importStores returns the stores that an import has to fill, without duplicates. The list is empty
// if all stores have a copy already.
func (s *Service) importStores(spec *ImportSpec, i *images.Image) ([]string, error) {
	stores := spec.Stores
	switch {
	case spec.AllStores && (spec.Store != "" || stores != nil):
		return nil, invalid("All_stores parameter can't be used with x-image-meta-store header or stores parameter")
	case spec.Store != "" && stores != nil:
		return nil, invalid("Stores parameter and x-image-meta-store header can't be both specified")
	case spec.AllStores:
		stores = s.opts.Stores.IDs()
	case stores == nil:
		stores = []string{cmp.Or(spec.Store, s.opts.Stores.Default())}
	}
	var out []string
	for _, id := range stores {
		if s.opts.Stores.Get(id) == nil {
			return nil, conflict("Unknown scheme '%s' found in URI", id)
		}
		if spec.Method == images.ImportCopy && i.InStore(id) {
			if spec.AllStores {
				continue
			}
			return nil, invalid("Image is already present at store '%s'", id)
		}
		if !slices.Contains(out, id) {
			out = append(out, id)
		}
	}
	return out, nil
}

// RemoveFromStore removes an image from one of several stores. The store deletes the data once no
// image needs it there.
func (s *Service) RemoveFromStore(ctx context.Context, caller policy.Caller, id structs.ImageID, store string) error {
	missing := notFound("Failed to find image %s", id)
	_, i, err := s.find(ctx, caller, RuleLocation, id, missing)
	if err != nil {
		return err
	}
	if s.opts.Stores.Get(store) == nil {
		return conflict("The selected store %s is not available on this node.", store)
	}
	if err := (access{caller}).allow(ruleDeleteLocation, i); err != nil {
		return err
	}
	_, err = update(ctx, s.core, id, noImage(id), func(_ state.Reader, i *images.Image) error {
		stores := i.StoreIDs()
		switch {
		case i.Status != images.ImageActive:
			return conflict("It's not allowed to remove image data from store if image status is not 'active'")
		case i.TaskID != "":
			return conflict("Image has active task")
		case len(stores) == 1:
			return forbidden(
				"Cannot delete image data from the only store containing it. Consider deleting the image " +
					"instead.")
		case !i.InStore(store):
			return notFound("Image %s is not stored in store %s.", i.ID, store)
		}
		i.Stores = slices.DeleteFunc(slices.Clone(stores), func(s string) bool { return s == store })
		if store == images.StoreServers {
			i.Servers = nil
		}
		return nil
	}, replace(ctx, s.core))
	return err
}
