package api

import (
	"context"
	"net/http"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/body"
	"github.com/kilonova-cloud/kilonova/server/httpapi/schema"
	"github.com/kilonova-cloud/kilonova/server/policy"
	"github.com/kilonova-cloud/kilonova/server/volume"
)

// encryptionRoutes returns the routes of the encryption of types and volumes. As in Cinder, the
// last segment of a PUT or DELETE can be any text.
func (s service) encryptionRoutes() []httpapi.Route {
	const ofType = "/types/{id}/encryption"
	return []httpapi.Route{
		{Method: http.MethodGet, Path: ofType, Rule: volume.RuleShowTypeEncryption, Handler: s.showTypeEncryption},
		{Method: http.MethodGet, Path: ofType + "/{key}", Rule: volume.RuleShowTypeEncryption,
			Handler: s.showTypeEncryption},
		{Method: http.MethodPost, Path: ofType, Rule: volume.RuleCreateTypeEncryption,
			Body: encryptionSchema("provider", "control_location"), Handler: encrypt(s.CreateTypeEncryption)},
		{Method: http.MethodPut, Path: ofType + "/{key}", Rule: volume.RuleUpdateTypeEncryption,
			Body: encryptionSchema(), Handler: encrypt(s.UpdateTypeEncryption)},
		{Method: http.MethodDelete, Path: ofType + "/{key}", Rule: volume.RuleDeleteTypeEncryption,
			Status: http.StatusAccepted, Handler: byID(s.DeleteTypeEncryption)},
		{Method: http.MethodGet, Path: "/volumes/{id}/encryption", Rule: volume.RuleShowEncryption,
			Handler: s.showVolumeEncryption},
		{Method: http.MethodGet, Path: "/volumes/{id}/encryption/{key}", Rule: volume.RuleShowEncryption,
			Handler: s.showVolumeEncryption},
	}
}

func encryptionSchema(required ...string) *schema.Schema {
	e := fields{"provider": anyText, "control_location": `{"enum": ["front-end", "back-end"]}`, "cipher": aTextOrNull,
		"key_size": `{"type": ["integer", "string", "null"], "pattern": "^[0-9]+$", "minimum": 0, "maximum": 2147483647}`,
	}.object()
	e["additionalProperties"], e["required"] = true, append([]string{}, required...)
	return wrapped("encryption", e)
}

func viewEncryption(e *volumes.Encryption) object {
	return object{"provider": e.Provider, "cipher": e.Cipher, "key_size": e.KeySize,
		"control_location": e.ControlLocation}
}

func viewTypeEncryption(t structs.VolumeTypeID, e *volumes.Encryption) object {
	o := viewEncryption(e)
	o["volume_type_id"], o["encryption_id"] = t, e.ID
	return o
}

func (s service) showTypeEncryption(r *httpapi.Request) (any, error) {
	e, err := s.TypeEncryption(r.Context(), r.Caller, typeID(r))
	o := object{}
	if e != nil {
		o = withTimes(viewTypeEncryption(typeID(r), e), e.CreatedAt, e.UpdatedAt)
	}
	key := r.Vars["key"]
	if key == "" || err != nil {
		return o, err
	}
	if _, ok := o[key]; !ok {
		return nil, volumes.NotFound("Encryption spec", key)
	}
	return object{key: o[key]}, nil
}

type encryptionBody struct {
	Provider        string        `json:"provider"`
	ControlLocation string        `json:"control_location"`
	Cipher          *string       `json:"cipher"`
	KeySize         *body.FlexInt `json:"key_size"`
}

// encrypt returns the handler that creates or updates the encryption of a type.
func encrypt(set func(context.Context, policy.Caller, structs.VolumeTypeID,
	volumes.Encryption) (*volumes.Type, error)) httpapi.Handler {
	return withBody("encryption", func(r *httpapi.Request, b encryptionBody) (any, error) {
		t, err := set(r.Context(), r.Caller, typeID(r), volumes.Encryption{Provider: b.Provider,
			ControlLocation: b.ControlLocation, Cipher: b.Cipher, KeySize: (*int64)(b.KeySize)})
		if err != nil {
			return nil, err
		}
		return object{"encryption": viewTypeEncryption(t.ID, t.Encryption)}, nil
	})
}

func (s service) showVolumeEncryption(r *httpapi.Request) (any, error) {
	keyID, e, err := s.Encryption(r.Context(), r.Caller, volumeID(r))
	o := object{}
	if e != nil {
		o = viewEncryption(e)
	}
	o["encryption_key_id"] = nullable(keyID)
	key := r.Vars["key"]
	if key == "" || err != nil {
		return o, err
	}
	value, ok := o[key]
	if !ok {
		return nil, volumes.NotFound("Encryption spec", key)
	}
	return &value, nil // a nil would be no body
}
