package api

import (
	"encoding/json"

	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/compute/api/request"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/body"
)

var rebuildSchema = request.Action("rebuild",
	`{"type": "object", "additionalProperties": false, "required": ["imageRef"], "properties": {
	"name": @name, "imageRef": @uuid, "adminPass": @text, "preserve_ephemeral": @bool,
	"metadata": {"type": "object", "additionalProperties": false, "patternProperties": {@metadataKey: @text255}},
	"OS-DCF:diskConfig": {"type": "string", "enum": ["AUTO", "MANUAL"]},
	"accessIPv4": {"type": "string", "format": "ipv4"}, "accessIPv6": {"type": "string", "format": "ipv6"},
	"personality": {"x-max": 56, "type": "array", "items": {"type": "object", "additionalProperties": false,
		"properties": {"path": @text, "contents": {"type": "string", "format": "base64"}}}},
	"description": {"x-min": 19, "type": ["string", "null"], "minLength": 0, "maxLength": @maxText, "pattern": @printable},
	"key_name": {"x-min": 54, "oneOf": [{"type": "string", "minLength": 1, "maxLength": 255}, {"type": "null"}]},
	"user_data": {"x-min": 57, "type": ["string", "null"], "format": "base64", "maxLength": @maxUserData},
	"trusted_image_certificates": {"x-min": 63, "type": ["array", "null"], "minItems": 1, "maxItems": @maxCerts, "uniqueItems": true,
		"items": {"type": "string", "minLength": 1}},
	"hostname": `+hostnameSchema+`}}`)

type rebuildBody struct {
	Rebuild struct {
		ImageRef     string                  `json:"imageRef"`
		Name         *string                 `json:"name"`
		AdminPass    *string                 `json:"adminPass"`
		Preserve     body.FlexBool           `json:"preserve_ephemeral"`
		Metadata     *map[string]string      `json:"metadata"`
		DiskConfig   *string                 `json:"OS-DCF:diskConfig"`
		AccessIPv4   *string                 `json:"accessIPv4"`
		AccessIPv6   *string                 `json:"accessIPv6"`
		Personality  []personalityFile       `json:"personality"`
		Description  body.Optional[string]   `json:"description"`
		KeyName      body.Optional[string]   `json:"key_name"`
		UserData     body.Optional[string]   `json:"user_data"`
		TrustedCerts body.Optional[[]string] `json:"trusted_image_certificates"`
		Hostname     *string                 `json:"hostname"`
	} `json:"rebuild"`
}

func (s *service) rebuildInstance(r *httpapi.Request) (any, error) {
	request, err := body.Decode[rebuildBody](r)
	if err != nil {
		return nil, err
	}
	in := &request.Rebuild
	spec := compute.RebuildSpec{ImageID: in.ImageRef, PreserveEphemeral: bool(in.Preserve), Name: in.Name,
		Metadata: in.Metadata, DiskConfig: in.DiskConfig, AccessIPv4: in.AccessIPv4, AccessIPv6: in.AccessIPv6,
		Reimage: r.Version >= 93, Hostname: in.Hostname,
		KeyName: changed(in.KeyName), TrustedCerts: changed(in.TrustedCerts),
		Description: compute.Change[*string]{Set: in.Description.Set, Value: in.Description.Value}}
	if spec.Files, err = injectedFiles(in.Personality); err != nil {
		return nil, err
	}
	spec.AdminPassword = passwordOr(in.AdminPass)
	spec.UserData.Set = in.UserData.Set
	if spec.UserData.Value, err = userData(changed(in.UserData).Value); err != nil {
		return nil, err
	}
	if err := s.Rebuild(r.Context(), r.Caller, instanceID(r), spec); err != nil {
		return nil, err
	}
	rd, ins, err := s.instance(r)
	if err != nil {
		return nil, err
	}
	r.Writer.Header().Set("Location", r.Self("servers", string(ins.ID)))
	b := newViewer(r, rd).appendDetail(append(make([]byte, 0, 4096), `{"server":`...), ins, shapeRebuild)
	if !s.NoAdminPass {
		b = append(body.AppendStringField(b[:len(b)-1], "adminPass", spec.AdminPassword), '}')
	}
	return json.RawMessage(append(b, '}')), nil
}
