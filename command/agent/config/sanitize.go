package config

import (
	"encoding/json"
	"reflect"
	"time"

	"github.com/kilonova-cloud/kilonova/internal/userinfo"
)

// hidden replaces secrets in sanitized output.
const hidden = "(hidden)"

// Sanitized returns the configuration for logs and the API, with secrets hidden and durations as
// text.
func (c *Config) Sanitized() map[string]any {
	return sanitize(reflect.ValueOf(*c)).(map[string]any)
}

func sanitize(v reflect.Value) any {
	if d, ok := v.Interface().(time.Duration); ok {
		return d.String()
	}
	if text, ok := v.Interface().(string); ok {
		return userinfo.Hide(text)
	}
	switch v.Kind() {
	case reflect.Struct:
		out := map[string]any{}
		for i := range v.NumField() {
			field := v.Type().Field(i)
			if name := outputName(field); name != "-" {
				out[name] = sanitizeField(field, v.Field(i))
			}
		}
		return out
	case reflect.Slice:
		out := make([]any, v.Len())
		for i := range v.Len() {
			out[i] = sanitize(v.Index(i))
		}
		return out
	}
	return v.Interface()
}

func sanitizeField(field reflect.StructField, v reflect.Value) any {
	if field.Tag.Get("secret") != "true" {
		return sanitize(v)
	}
	raw, ok := v.Interface().(json.RawMessage)
	switch {
	case ok: // the names of a driver's settings are no secret
		return hideValues(raw)
	case v.IsZero():
		return ""
	}
	return hidden
}

func hideValues(raw json.RawMessage) any {
	var settings map[string]any
	if json.Unmarshal(raw, &settings) != nil {
		return hidden
	}
	for key := range settings {
		settings[key] = hidden
	}
	return settings
}

// outputName returns the name of a field in sanitized output and in paths of changes: its json tag,
// else its hcl name. "-" leaves the field out.
func outputName(field reflect.StructField) string {
	if name := field.Tag.Get("json"); name != "" {
		return name
	}
	name, _ := hclTag(field)
	return name
}
