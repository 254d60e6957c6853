package api

import (
	"net/http"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
)

// errorFormat is Nova's format of errors.
type errorFormat struct{ httpapi.NamedErrors }

// Status implements httpapi.Errors. Nova answers NoValidHost with 400.
func (errorFormat) Status(kind structs.Kind) int {
	if kind == structs.KindNoCapacity {
		return http.StatusBadRequest
	}
	return 0
}
