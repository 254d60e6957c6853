package api

import (
	"encoding/json"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
)

func memberView(m *images.ImageMember) object {
	return object{"image_id": m.ImageID, "member_id": m.ProjectID, "status": m.Status,
		"created_at": isoTime(m.CreatedAt), "updated_at": isoTime(m.UpdatedAt),
		"schema": "/v2/schemas/member"}
}

func orMemberView(m *images.ImageMember, err error) (any, error) {
	if err != nil {
		return nil, err
	}
	return memberView(m), nil
}

// memberID returns the project in the path.
func memberID(r *httpapi.Request) structs.ProjectID { return structs.ProjectID(r.Vars["member_id"]) }

// listMembers answers GET /v2/images/{image_id}/members.
func (s *service) listMembers(r *httpapi.Request) (any, error) {
	members, err := s.images.Members(r.Context(), r.Caller, imageID(r))
	if err != nil {
		return nil, err
	}
	views := make([]any, len(members))
	for n, m := range members {
		views[n] = memberView(m)
	}
	return object{"members": views, "schema": "/v2/schemas/members"}, nil
}

// showMember answers GET /v2/images/{image_id}/members/{member_id}.
func (s *service) showMember(r *httpapi.Request) (any, error) {
	return orMemberView(s.images.Member(r.Context(), r.Caller, imageID(r), memberID(r)))
}

// addMember answers POST /v2/images/{image_id}/members.
func (s *service) addMember(r *httpapi.Request) (any, error) {
	project, err := decodeMember(r.Body)
	if err != nil {
		return nil, err
	}
	return orMemberView(s.images.AddMember(r.Context(), r.Caller, imageID(r), project))
}

// decodeMember decodes {"member": PROJECT}.
func decodeMember(text []byte) (structs.ProjectID, error) {
	body, err := fields(text, `Expected a member in the form: {"member": "image_id"}`)
	if err != nil {
		return "", err
	}
	raw, given := body["member"]
	if !given {
		return "", httpapi.BadRequest("Member to be added not specified")
	}
	var id *string
	if err := json.Unmarshal(raw, &id); err != nil {
		return "", httpapi.BadRequest("Member has to be the id of a project, not %s", raw)
	}
	switch {
	case id == nil || *id == "":
		return "", httpapi.BadRequest("Member can't be empty")
	// no path could name such a member
	case utf8.RuneCountInString(*id) > 255 || strings.ContainsFunc(*id, unicode.IsControl):
		return "", httpapi.BadRequest("Member has to be the id of a project: at most 255 characters, none of them " +
			"a control character")
	}
	return structs.ProjectID(*id), nil
}

// setMember answers PUT /v2/images/{image_id}/members/{member_id}.
func (s *service) setMember(r *httpapi.Request) (any, error) {
	body, err := fields(r.Body, `Expected a status in the form: {"status": "status"}`)
	if err != nil {
		return nil, err
	}
	raw, given := body["status"]
	if !given {
		return nil, httpapi.BadRequest("Status not specified")
	}
	var status images.ImageMemberStatus
	if err := json.Unmarshal(raw, &status); err != nil {
		status = "" // which the service refuses once it has authorized the caller
	}
	return orMemberView(s.images.SetMember(r.Context(), r.Caller, imageID(r), memberID(r), status))
}

// removeMember answers DELETE /v2/images/{image_id}/members/{member_id}.
func (s *service) removeMember(r *httpapi.Request) (any, error) {
	return nil, s.images.RemoveMember(r.Context(), r.Caller, imageID(r), memberID(r))
}
