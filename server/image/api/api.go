// Package api serves Glance's Image API v2 below /image/v2 and its version list at /image.
// Behaviour and messages are those of Glance (docs.openstack.org/api-ref/image/v2). Locations and
// the cache of Glance are not supported.
package api

import (
	"net/http"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/image"
	"github.com/kilonova-cloud/kilonova/server/image/api/metadefapi"
)

// service has what the handlers need besides the request.
type service struct {
	images *image.Service
	opts   image.Options
}

// Services returns the version list and the API.
func Services(i *image.Service) []*httpapi.Service {
	s := &service{i, i.Options()}
	return []*httpapi.Service{
		{Name: "image-versions", Type: "image", Prefix: "/image", Errors: errorFormat{}, Routes: versionRoutes()},
		{Name: "image", Prefix: "/image/v2", Errors: errorFormat{}, Refusal: image.Refusal, Routes: s.routes(),
			FollowsPolicy: true},
	}
}

// imageID returns the image id in the path. Ids are stored in lower case.
func imageID(r *httpapi.Request) structs.ImageID { return lowerID(r.Vars["image_id"]) }

func lowerID(id string) structs.ImageID { return structs.ImageID(strings.ToLower(id)) }

func (s *service) routes() []httpapi.Route {
	const one, members, member = "/images/{image_id}", "/images/{image_id}/members",
		"/images/{image_id}/members/{member_id}"
	return append([]httpapi.Route{
		{Method: http.MethodGet, Path: "/images", Rule: image.RuleList, Handler: s.list},
		{Method: http.MethodPost, Path: "/images", Rule: image.RuleAdd, Status: http.StatusCreated, Handler: s.create},
		{Method: http.MethodGet, Path: one, Rule: image.RuleShow, Handler: s.show},
		{Method: http.MethodPatch, Path: one, Rule: image.RuleModify, Handler: s.update},
		{Method: http.MethodDelete, Path: one, Rule: image.RuleDelete, Status: http.StatusNoContent,
			Handler: untyped(s.remove)},
		{Method: http.MethodPut, Path: one + "/file", Rule: image.RuleUpload, Status: http.StatusNoContent,
			Handler: untyped(s.upload), Raw: true},
		{Method: http.MethodGet, Path: one + "/file", Rule: image.RuleDownload, Status: http.StatusNoContent,
			Handler: untyped(s.download), Raw: true},
		{Method: http.MethodPut, Path: one + "/tags/{tag}", Rule: image.RuleModify, Status: http.StatusNoContent,
			Handler: untyped(s.addTag)},
		{Method: http.MethodDelete, Path: one + "/tags/{tag}", Rule: image.RuleModify, Status: http.StatusNoContent,
			Handler: untyped(s.removeTag)},
		{Method: http.MethodPost, Path: one + "/actions/deactivate", Rule: image.RuleDeactivate,
			Status:  http.StatusNoContent,
			Handler: untyped(s.deactivate)},
		{Method: http.MethodPost, Path: one + "/actions/reactivate", Rule: image.RuleReactivate,
			Status:  http.StatusNoContent,
			Handler: untyped(s.reactivate)},
		{Method: http.MethodGet, Path: members, Rule: image.RuleMemberList, Handler: s.listMembers},
		{Method: http.MethodPost, Path: members, Rule: image.RuleMemberAdd, Handler: s.addMember},
		{Method: http.MethodGet, Path: member, Rule: image.RuleMemberShow, Handler: s.showMember},
		{Method: http.MethodPut, Path: member, Rule: image.RuleMemberSet, Handler: s.setMember},
		{Method: http.MethodDelete, Path: member, Rule: image.RuleMemberRemove, Status: http.StatusNoContent,
			Handler: untyped(s.removeMember)},
		{Method: http.MethodGet, Path: "/schemas/image", Rule: image.RuleSchemas, Handler: constant(imageSchema)},
		{Method: http.MethodGet, Path: "/schemas/images", Rule: image.RuleSchemas, Handler: constant(imagesSchema)},
		{Method: http.MethodGet, Path: "/schemas/member", Rule: image.RuleSchemas, Handler: constant(memberSchema)},
		{Method: http.MethodGet, Path: "/schemas/members", Rule: image.RuleSchemas, Handler: constant(membersSchema)},
		{Method: http.MethodGet, Path: "/schemas/task", Rule: image.RuleSchemas, Handler: constant(taskSchema)},
		{Method: http.MethodGet, Path: "/schemas/tasks", Rule: image.RuleSchemas, Handler: constant(tasksSchema)},
		{Method: http.MethodGet, Path: "/info/import", Rule: image.RuleInfo, Handler: s.importInfo},
		{Method: http.MethodGet, Path: "/info/stores", Rule: image.RuleInfo, Handler: s.storesInfo},
		{Method: http.MethodGet, Path: "/info/stores/detail", Rule: image.RuleStoresDetail, Handler: s.storesDetail},
		{Method: http.MethodGet, Path: "/info/usage", Rule: image.RuleInfo, Handler: s.usage},
	}, slices.Concat(s.importRoutes(), s.metadefRoutes(), cacheRoutes(), versionRoutes()[:2])...)
}

// importRoutes returns the routes of imports, tasks and stores.
func (s *service) importRoutes() []httpapi.Route {
	const one = "/images/{image_id}"
	return []httpapi.Route{
		{Method: http.MethodPut, Path: one + "/stage", Rule: image.RuleModify, Status: http.StatusNoContent,
			Handler: untyped(s.stage), Raw: true},
		{Method: http.MethodPost, Path: one + "/import", Rule: image.RuleImport, Status: http.StatusAccepted,
			Handler: untyped(s.importImage)},
		{Method: http.MethodGet, Path: one + "/tasks", Rule: image.RuleShow, Handler: s.imageTasks},
		{Method: http.MethodDelete, Path: "/stores/{store_id}/{image_id}", Rule: image.RuleLocation,
			Status: http.StatusNoContent, Handler: untyped(s.removeFromStore)},
		{Method: http.MethodGet, Path: "/tasks", Rule: image.RuleTasks, Handler: s.listTasks},
		{Method: http.MethodPost, Path: "/tasks", Rule: image.RuleTasks, Status: http.StatusCreated,
			Handler: s.createTask},
		{Method: http.MethodGet, Path: "/tasks/{task_id}", Rule: image.RuleTasks, Handler: s.showTask},
		{Method: http.MethodDelete, Path: "/tasks/{task_id}", Rule: image.RuleTasks, Status: http.StatusNoContent,
			Handler: s.deleteTask},
	}
}

// metadefRoutes returns the routes of metadata definitions.
func (s *service) metadefRoutes() []httpapi.Route {
	routes := metadefapi.Routes(s.images)
	for i := range routes {
		routes[i].Handler = untyped(routes[i].Handler)
	}
	return routes
}

// constant returns a handler that always returns v.
func constant(v any) httpapi.Handler {
	return func(*httpapi.Request) (any, error) { return v, nil }
}

// untyped removes the Content-Type of responses without a body, because python-glanceclient parses
// every response of type JSON.
func untyped(h httpapi.Handler) httpapi.Handler {
	return func(r *httpapi.Request) (any, error) {
		v, err := h(r)
		if v == nil && err == nil {
			r.Writer.Header()["Content-Type"] = nil // keeps net/http from adding a default
		}
		return v, err
	}
}
