// Package settings reads the settings of a driver, which it gets as JSON.
package settings

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"reflect"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// Decode reads driver.Configuration.Settings into a struct with json tags. Fields without a key keep
// their values. An unknown key and a wrong value are ErrInvalid.
func Decode[T any](raw []byte, into *T) error {
	if len(bytes.TrimSpace(raw)) == 0 {
		return nil
	}
	decoder := json.NewDecoder(bytes.NewReader(raw))
	decoder.DisallowUnknownFields()
	err := decoder.Decode(into)
	if err == nil {
		if _, err := decoder.Token(); !errors.Is(err, io.EOF) {
			return invalid("more than one JSON object")
		}
		return nil
	}
	if wrong, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
		return invalid("%s must be of type %s, not %s", wrong.Field, wrong.Type, wrong.Value)
	}
	if key, found := strings.CutPrefix(err.Error(), "json: unknown field "); found {
		return invalid("unknown key %s; the keys are %s", key, strings.Join(Keys[T](), ", "))
	}
	return invalid("%v", err)
}

func invalid(format string, args ...any) error {
	return driver.Errorf(driver.KindInvalid, "driver configuration: "+format, args...)
}

// Keys returns the keys of a struct of settings, in the order of its fields.
func Keys[T any]() []string {
	var keys []string
	for _, field := range reflect.VisibleFields(reflect.TypeFor[T]()) {
		if field.IsExported() && !field.Anonymous {
			keys = append(keys, field.Tag.Get("json"))
		}
	}
	return keys
}

// Duration is a time.Duration, in JSON a string such as "90s".
type Duration time.Duration

// UnmarshalJSON reads "90s" and the like.
func (d *Duration) UnmarshalJSON(raw []byte) error {
	var text string
	if err := json.Unmarshal(raw, &text); err != nil {
		return fmt.Errorf("%s is no duration; write a string such as \"90s\"", raw)
	}
	if text == "" {
		return nil
	}
	parsed, err := time.ParseDuration(text)
	if err != nil || parsed <= 0 {
		return fmt.Errorf("%q is no positive duration; write a string such as \"90s\"", text)
	}
	*d = Duration(parsed)
	return nil
}
