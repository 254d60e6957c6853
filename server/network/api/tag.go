package api

import (
	"net/http"
	"slices"

	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/network"
)

// tagRoutes returns the routes of the tags of a kind of resources.
func (k *resource[ID, T, S]) tagRoutes() []httpapi.Route {
	all, one := k.path+"/{id}/tags", k.path+"/{id}/tags/{tag}"
	rule := func(action string) string { return action + "_" + k.name + ":tags" }
	return []httpapi.Route{
		{Method: http.MethodGet, Path: all, Rule: network.Rule(rule("get")), Handler: k.listTags},
		{Method: http.MethodPut, Path: all, Rule: network.Rule(rule("update")), Handler: k.replaceTags},
		{Method: http.MethodPost, Path: all, Rule: network.Rule(rule("create")), Handler: k.addTags},
		{Method: http.MethodDelete, Path: all, Rule: network.Rule(rule("delete")), Status: http.StatusNoContent,
			Handler: k.clearTags},
		{Method: http.MethodGet, Path: one, Rule: network.Rule(rule("get")), Status: http.StatusNoContent,
			Handler: k.checkTag},
		{Method: http.MethodPut, Path: one, Rule: network.Rule(rule("update")), Status: http.StatusCreated,
			Handler: k.addTag},
		{Method: http.MethodDelete, Path: one, Rule: network.Rule(rule("delete")), Status: http.StatusNoContent,
			Handler: k.removeTag},
	}
}

// tagsIn decodes the tags in a body.
func tagsIn(r *httpapi.Request) ([]string, error) {
	value, err := decodeArgument(r, "tags")
	if err != nil {
		return nil, err
	}
	if value == nil {
		return nil, httpapi.BadRequest("Invalid tags body (want {\"tags\": [...]})")
	}
	tags, err := list(text(1 << 20))(value)
	if err != nil {
		return nil, httpapi.BadRequest("Invalid input for tags. Reason: %s.", err)
	}
	return tags, network.CheckTags(tags)
}

// listTags answers GET /RESOURCES/{id}/tags.
func (k *resource[ID, T, S]) listTags(r *httpapi.Request) (any, error) {
	tags, err := k.Tags(r.Context(), r.Caller, ID(r.Vars["id"]))
	if err != nil {
		return nil, err
	}
	return map[string]any{"tags": plain(tags)}, nil
}

// changeTags changes the tags of the resource in the path.
func (k *resource[ID, T, S]) changeTags(r *httpapi.Request, action string,
	change func([]string) ([]string, error)) error {
	return k.ChangeTags(r.Context(), r.Caller, action, ID(r.Vars["id"]), change)
}

// replaceTags answers PUT /RESOURCES/{id}/tags.
func (k *resource[ID, T, S]) replaceTags(r *httpapi.Request) (any, error) {
	tags, err := tagsIn(r)
	if err != nil {
		return nil, err
	}
	err = k.changeTags(r, "update", func([]string) ([]string, error) { return slices.Clone(tags), nil })
	return map[string]any{"tags": plain(tags)}, err
}

// addTags answers POST /RESOURCES/{id}/tags.
func (k *resource[ID, T, S]) addTags(r *httpapi.Request) (any, error) {
	tags, err := tagsIn(r)
	if err != nil {
		return nil, err
	}
	err = k.changeTags(r, "create", func(have []string) ([]string, error) { return union(have, tags), nil })
	return map[string]any{"tags": plain(tags)}, err
}

func union(have, more []string) []string {
	for _, t := range more {
		if !slices.Contains(have, t) {
			have = append(have, t)
		}
	}
	return have
}

// clearTags answers DELETE /RESOURCES/{id}/tags.
func (k *resource[ID, T, S]) clearTags(r *httpapi.Request) (any, error) {
	return nil, k.changeTags(r, "delete", func([]string) ([]string, error) { return nil, nil })
}

// checkTag answers GET /RESOURCES/{id}/tags/{tag}.
func (k *resource[ID, T, S]) checkTag(r *httpapi.Request) (any, error) {
	tags, err := k.Tags(r.Context(), r.Caller, ID(r.Vars["id"]))
	if err == nil && !slices.Contains(tags, r.Vars["tag"]) {
		err = network.TagNotFound(r.Vars["tag"])
	}
	return nil, err
}

// addTag answers PUT /RESOURCES/{id}/tags/{tag}. The body of the answer is null.
func (k *resource[ID, T, S]) addTag(r *httpapi.Request) (any, error) {
	err := k.changeTags(r, "update", func(have []string) ([]string, error) {
		return union(have, []string{r.Vars["tag"]}), nil
	})
	return null, err
}

// removeTag answers DELETE /RESOURCES/{id}/tags/{tag}.
func (k *resource[ID, T, S]) removeTag(r *httpapi.Request) (any, error) {
	tag := r.Vars["tag"]
	return nil, k.changeTags(r, "delete", func(have []string) ([]string, error) {
		i := slices.Index(have, tag)
		if i < 0 {
			return nil, network.TagNotFound(tag)
		}
		return slices.Delete(have, i, i+1), nil
	})
}
