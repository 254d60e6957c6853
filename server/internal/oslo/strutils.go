// Package oslo reads values as OpenStack's oslo libraries do, for all services and without HTTP.
package oslo

import (
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

var (
	trueWords  = []string{"1", "t", "true", "on", "y", "yes"}
	falseWords = []string{"0", "f", "false", "off", "n", "no"}
)

// ParseBool reads a word for true or false, like oslo_utils.strutils.bool_from_string. ok is false
// if s is neither.
func ParseBool(s string) (value, ok bool) {
	s = strings.ToLower(strings.TrimSpace(s))
	if slices.Contains(trueWords, s) {
		return true, true
	}
	return false, slices.Contains(falseWords, s)
}

// StrictBool is ParseBool with Nova's refusal.
func StrictBool(s string) (bool, error) {
	v, ok := ParseBool(s)
	if !ok {
		return false, structs.Errorf(structs.KindInvalid,
			"Invalid input received: Unrecognized value '%s', acceptable values are: "+
				"'0', '1', 'f', 'false', 'n', 'no', 'off', 'on', 't', 'true', 'y', 'yes'", s)
	}
	return v, nil
}
