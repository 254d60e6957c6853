// Package ec2s stores what only the EC2 API knows about instances, networks, images and volumes. A
// record is written in one fsm.Batch with its resource, and is deleted with it by state.AfterDelete.
package ec2s

import (
	"errors"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

const codePrefix = "ec2:"

// Refuse returns an error with one of EC2's codes, such as DependencyViolation. The kind is for the
// other APIs.
func Refuse(kind structs.Kind, code, format string, args ...any) error {
	err := structs.Errorf(kind, format, args...)
	err.Reason = codePrefix + code
	return err
}

// CodeOf returns the code of an error of Refuse, or "".
func CodeOf(err error) string {
	var e *structs.Error
	if errors.As(err, &e) {
		if code, ok := strings.CutPrefix(e.Reason, codePrefix); ok {
			return code
		}
	}
	return ""
}
