package api

import (
	"cmp"
	"net/http"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
)

// errorFormat writes errors like Placement: {"errors": [{"status": 400, "title": ..., "detail":
// ...}]}.
type errorFormat struct{}

type errorView struct {
	Status     int    `json:"status"`
	Title      string `json:"title"`
	Detail     string `json:"detail"`
	RequestID  string `json:"request_id"`
	Code       string `json:"code,omitempty"`
	MaxVersion string `json:"max_version,omitempty"`
	MinVersion string `json:"min_version,omitempty"`
}

// Status implements httpapi.Errors.
func (errorFormat) Status(structs.Kind) int { return 0 }

// Body implements httpapi.Errors.
func (errorFormat) Body(f *httpapi.Fault, _ http.Header) any {
	e := errorView{Status: f.Status, Title: f.Title(), Detail: f.Message, RequestID: f.RequestID, Code: errorCode(f)}
	if v := f.Versions; v != nil {
		e.MinVersion, e.MaxVersion = v.Text(v.Min), v.Text(v.Max)
	}
	return map[string][]errorView{"errors": {e}}
}

// errorCode returns Placement's error code, or "" before microversion 1.23, which introduced it.
func errorCode(f *httpapi.Fault) string {
	if f.Version < 23 {
		return ""
	}
	return cmp.Or(f.Reason, "placement.undefined_code")
}
