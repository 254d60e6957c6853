package body

import (
	"encoding/json"
	jsonv2 "encoding/json/v2"

	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/schema"
)

// Decode reads a body that its schema has accepted.
func Decode[T any](r *httpapi.Request) (*T, error) {
	v := new(T)
	if err := Unmarshal(r.Body, v); err != nil {
		return nil, schema.ErrMalformed
	}
	return v, nil
}

// Unmarshal is json.Unmarshal, except that a key sets a field only if it is exactly the field's tag.
// That holds at any depth, so every field needs a tag. Schemas check exact keys, so a key in another
// case would set the field to a value that was not validated. An UnmarshalJSON method that decodes a
// struct must call Unmarshal, too.
func Unmarshal(text []byte, into any) error {
	return jsonv2.Unmarshal(text, into, json.DefaultOptionsV1(), jsonv2.MatchCaseInsensitiveNames(false))
}
