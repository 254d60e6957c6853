package metadefapi

import (
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/metadefs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/image/metadef"
	"github.com/kilonova-cloud/kilonova/server/internal/oslo"
)

// handlers has the handlers that are alike for all kinds of definitions.
type handlers[T any] struct {
	all     metadef.Definitions[T]
	schema  *bodySchema
	convert func(body object) T
	view    func(namespace string, v *T) object
}

func (h handlers[T]) show(r *httpapi.Request) (any, error) {
	v, err := h.all.Show(r.Context(), r.Caller, namespace(r), r.Vars["name"])
	if err != nil {
		return nil, err
	}
	return h.view(namespace(r), v), nil
}

func (h handlers[T]) add(r *httpapi.Request) (any, error) {
	body, err := h.schema.decode(r)
	if err != nil {
		return nil, err
	}
	v, err := h.all.Add(r.Context(), r.Caller, namespace(r), h.convert(body))
	if err != nil {
		return nil, err
	}
	return h.view(namespace(r), v), nil
}

func (h handlers[T]) update(r *httpapi.Request) (any, error) {
	body, err := h.schema.decode(r)
	if err != nil {
		return nil, err
	}
	v, err := h.all.Update(r.Context(), r.Caller, namespace(r), r.Vars["name"], h.convert(body))
	if err != nil {
		return nil, err
	}
	return h.view(namespace(r), v), nil
}

func (h handlers[T]) delete(r *httpapi.Request) (any, error) {
	return nil, h.all.Delete(r.Context(), r.Caller, namespace(r), r.Vars["name"])
}

func (h handlers[T]) deleteAll(r *httpapi.Request) (any, error) {
	return nil, h.all.DeleteAll(r.Context(), r.Caller, namespace(r))
}

func (s *service) listAssociations(r *httpapi.Request) (any, error) {
	list, err := s.metadefs.Associations().List(r.Context(), r.Caller, namespace(r))
	return object{"resource_type_associations": views(namespace(r), list, associationView)}, err
}

func (s *service) listProperties(r *httpapi.Request) (any, error) {
	list, err := s.metadefs.Properties().List(r.Context(), r.Caller, namespace(r))
	return object{"properties": propertiesView(list)}, err
}

func (s *service) showProperty(r *httpapi.Request) (_ any, err error) {
	var p *metadefs.Property
	if resourceType := r.Query().Get("resource_type"); resourceType != "" {
		p, err = s.metadefs.PropertyFor(r.Context(), r.Caller, namespace(r), r.Vars["name"], resourceType)
	} else {
		p, err = s.metadefs.Properties().Show(r.Context(), r.Caller, namespace(r), r.Vars["name"])
	}
	if err != nil {
		return nil, err
	}
	return propertyView(namespace(r), p), nil
}

// listObjects answers with all objects. Like Glance it checks the paging parameters, and ignores
// them.
func (s *service) listObjects(r *httpapi.Request) (any, error) {
	if _, err := toPage(r.Query(), -1); err != nil {
		return nil, err
	}
	list, err := s.metadefs.Objects().List(r.Context(), r.Caller, namespace(r))
	return object{"objects": views(namespace(r), list, objectView), "schema": schemasPath + "objects"}, err
}

func (s *service) listTags(r *httpapi.Request) (any, error) {
	page, err := toPage(r.Query(), -1)
	if err != nil {
		return nil, err
	}
	list, err := s.metadefs.TagPage(r.Context(), r.Caller, namespace(r), page)
	return object{"tags": views(namespace(r), list, nameView)}, err
}

func (s *service) addTag(r *httpapi.Request) (any, error) {
	tag, err := s.metadefs.Tags().Add(r.Context(), r.Caller, namespace(r), metadefs.Entry{Name: r.Vars["name"]})
	if err != nil {
		return nil, err
	}
	return entryView(namespace(r), tag), nil
}

func (s *service) setTags(r *httpapi.Request) (any, error) {
	body, err := tagsSchema.decode(r)
	if err != nil {
		return nil, err
	}
	list := listField(body, "tags", toEntry)
	keep, _ := oslo.ParseBool(r.Header.Get("X-Openstack-Append"))
	err = s.metadefs.SetTags(r.Context(), r.Caller, namespace(r), list, keep)
	return object{"tags": views(namespace(r), list, nameView)}, err
}
