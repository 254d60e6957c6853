package api

import (
	"crypto/md5"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/policy"
	"github.com/kilonova-cloud/kilonova/server/volume"
)

// metadataAPI serves the metadata of volumes or of snapshots.
type metadataAPI struct {
	collection                 string
	show, add, update, destroy *policy.Rule
	read                       func(*httpapi.Request) (map[string]string, error)
	edit                       func(*httpapi.Request, volumes.MapEdit) (map[string]string, error)
}

func (s service) metadataRoutes() []httpapi.Route {
	ofVolumes := metadataAPI{"/volumes", volume.RuleShowMetadata, volume.RuleAddMetadata, volume.RuleUpdateMetadata,
		volume.RuleDeleteMetadata, s.readVolumeMetadata, s.editVolumeMetadata}
	ofSnapshots := metadataAPI{"/snapshots", volume.RuleShowSnapshotMetadata, volume.RuleUpdateSnapshotMetadata,
		volume.RuleUpdateSnapshotMetadata, volume.RuleDeleteSnapshotMetadata,
		func(r *httpapi.Request) (map[string]string, error) {
			return s.SnapshotMetadata(r.Context(), r.Caller, pathID[structs.SnapshotID](r))
		},
		func(r *httpapi.Request, e volumes.MapEdit) (map[string]string, error) {
			return s.EditSnapshotMetadata(r.Context(), r.Caller, pathID[structs.SnapshotID](r), e)
		}}
	return slices.Concat(ofVolumes.routes(), ofSnapshots.routes(), actions("/volumes",
		action{name: "os-show_image_metadata", rule: volume.RuleShowMetadata, status: http.StatusOK,
			handle: s.showImageMetadata},
		action{name: "os-set_image_metadata", rule: volume.RuleSetImageMetadata, status: http.StatusOK,
			fields: fields{"metadata!": strings.Replace(aMetadata, `"maxLength": 255`, `"maxLength": 65535`, 1)},
			handle: withAction(s.setImageMetadata)},
		action{name: "os-unset_image_metadata", rule: volume.RuleDeleteImageMetadata, status: http.StatusOK,
			fields: fields{"key!": aText}, handle: withAction(s.unsetImageMetadata)}))
}

func (m metadataAPI) routes() []httpapi.Route {
	all, one := m.collection+"/{id}/metadata", m.collection+"/{id}/metadata/{key}"
	keys := wrapped("metadata", json.RawMessage(aMetadata))
	return []httpapi.Route{
		{Method: http.MethodGet, Path: all, Rule: m.show, Handler: m.showAll},
		{Method: http.MethodPost, Path: all, Rule: m.add, Body: keys, Handler: withBody("metadata", m.setAll)},
		{Method: http.MethodPut, Path: all, Rule: m.update, Body: keys, Handler: withBody("metadata", m.setAll)},
		{Method: http.MethodGet, Path: one, Rule: m.show, Handler: m.showOne},
		{Method: http.MethodPut, Path: one, Rule: m.update, Body: wrapped("meta", json.RawMessage(aMetadata)),
			Handler: withBody("meta", m.setOne)},
		{Method: http.MethodDelete, Path: one, Rule: m.destroy, Handler: m.deleteOne},
	}
}

func (m metadataAPI) showAll(r *httpapi.Request) (any, error) {
	all, err := m.read(r)
	return object{"metadata": orEmpty(all)}, err
}

func (m metadataAPI) showOne(r *httpapi.Request) (any, error) {
	all, err := m.read(r)
	key := r.Vars["key"]
	if _, ok := all[key]; !ok && err == nil {
		return nil, volumes.NotFound("Metadata key", key)
	}
	return object{"meta": object{key: all[key]}}, err
}

// setAll merges the keys of a POST, and replaces all keys by those of a PUT.
func (m metadataAPI) setAll(r *httpapi.Request, keys map[string]string) (any, error) {
	all, err := m.edit(r, volumes.MapEdit{Replace: r.Method == http.MethodPut, Set: keys})
	return unlessModified(object{"metadata": orEmpty(all)}, err)
}

func (m metadataAPI) setOne(r *httpapi.Request, keys map[string]string) (any, error) {
	if err := checkOnlyKey(r, keys); err != nil {
		return nil, err
	}
	_, err := m.edit(r, volumes.MapEdit{Set: keys})
	return unlessModified(object{"meta": keys}, err)
}

// checkOnlyKey refuses a body with other keys than that of the path.
func checkOnlyKey(r *httpapi.Request, keys map[string]string) error {
	if _, ok := keys[r.Vars["key"]]; !ok || len(keys) > 1 {
		return httpapi.BadRequest("Request body and URI mismatch (want only the key %s).", r.Vars["key"])
	}
	return nil
}

func (m metadataAPI) deleteOne(r *httpapi.Request) (any, error) {
	_, err := m.edit(r, volumes.MapEdit{Delete: []string{r.Vars["key"]}})
	return nil, err
}

// errModified reports metadata that does not match the header If-Match.
var errModified = errors.New("the metadata was modified")

// unlessModified answers errModified like Cinder, with 412 and no body.
func unlessModified(answer object, err error) (any, error) {
	if errors.Is(err, errModified) {
		return httpapi.Reply{Status: http.StatusPreconditionFailed}, nil
	}
	return answer, err
}

// etagSince is the microversion of the headers Etag and If-Match.
const etagSince = 15

// etag returns the MD5 of the answer that has the metadata.
func etag(metadata map[string]string) string {
	answer, _ := json.Marshal(object{"metadata": orEmpty(metadata)}) // strings always encode
	return fmt.Sprintf("%x", md5.Sum(answer))
}

func (s service) readVolumeMetadata(r *httpapi.Request) (map[string]string, error) {
	a, err := s.Metadata(r.Context(), r.Caller, volumeID(r))
	if err != nil {
		return nil, err
	}
	if r.Version >= etagSince {
		r.Writer.Header().Set("Etag", etag(a.Metadata))
	}
	return a.Metadata, nil
}

func (s service) editVolumeMetadata(r *httpapi.Request, e volumes.MapEdit) (map[string]string, error) {
	if r.Method == http.MethodPost {
		return s.AddMetadata(r.Context(), r.Caller, volumeID(r), e.Set)
	}
	var check func(map[string]string) error
	tags := strings.FieldsFunc(r.Header.Get("If-Match"), func(c rune) bool { return strings.ContainsRune(`", `, c) })
	if r.Version >= etagSince && r.Method == http.MethodPut && len(tags) > 0 && tags[0] != "*" {
		check = func(metadata map[string]string) error {
			if !slices.Contains(tags, etag(metadata)) {
				return errModified
			}
			return nil
		}
	}
	return s.EditMetadata(r.Context(), r.Caller, volumeID(r), e, check)
}

func (s service) showImageMetadata(r *httpapi.Request) (any, error) {
	a, err := s.Metadata(r.Context(), r.Caller, volumeID(r))
	if err != nil {
		return nil, err
	}
	if len(a.ImageMetadata) == 0 {
		return nil, volumes.NotFound("Glance metadata for volume", volumeID(r))
	}
	return object{"metadata": a.ImageMetadata}, nil
}

func (s service) setImageMetadata(r *httpapi.Request, b map[string]map[string]string) (any, error) {
	all, err := s.EditImageMetadata(r.Context(), r.Caller, volumeID(r), volumes.MapEdit{Set: b["metadata"]})
	return object{"metadata": orEmpty(all)}, err
}

func (s service) unsetImageMetadata(r *httpapi.Request, b map[string]string) (any, error) {
	_, err := s.EditImageMetadata(r.Context(), r.Caller, volumeID(r), volumes.MapEdit{Delete: []string{b["key"]}})
	return nil, err
}
