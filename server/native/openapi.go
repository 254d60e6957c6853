package native

import (
	_ "embed"
	"encoding/json"
	"net/http"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
)

// OpenAPI describes all routes below /v1. `make docs` writes it from the route tables, and from the comments of
// the types, which a running program does not have.
//
//go:embed openapi.json
var OpenAPI []byte

func openAPIRoutes() []httpapi.Route {
	return []httpapi.Route{{Method: http.MethodGet, Path: "/openapi.json", Rule: httpapi.Anyone,
		Doc: doc("getOpenAPI", "Describe this API in OpenAPI 3.1", map[string]json.RawMessage{}),
		Handler: func(*httpapi.Request) (any, error) {
			return httpapi.Reply{Body: json.RawMessage(OpenAPI), Gzip: true}, nil
		}}}
}

type fields = httpapi.Fields

const (
	binary    httpapi.Media = "application/octet-stream"
	plainText httpapi.Media = "text/plain"
)

func doc(id, summary string, returns any) *httpapi.Doc {
	return &httpapi.Doc{ID: id, Summary: summary, Returns: returns}
}

// listOf is the form of an answer with a whole list.
func listOf[T any](key string) fields { return fields{key: []T{}} }

// pageOf is the form of a result of page.
func pageOf[T any](key string) fields { return fields{key: []T{}, "next?": ""} }

// pageOrColumns is the form of a list that also has ?view=columns. It is one object, because generated clients make
// a choice of two awkward to use.
func pageOrColumns[T, Row any](key string) fields {
	empty := columns[Row](0, nil).Body.(fields)
	return fields{key + "?": []T{}, "next?": "", "total?": 0, "columns?": empty["columns"]}
}

var (
	peersAnswer  = fields{"peers": []api.Peer{}, "applied_index": uint64(0), "commit_index": uint64(0), "format": 0}
	healthAnswer = fields{"healthy": false, "message": ""}

	healthDoc = &httpapi.Doc{ID: "getHealth", Summary: "Tell whether the server has contact with a leader",
		Returns: healthAnswer, Others: map[int]any{http.StatusServiceUnavailable: healthAnswer}}
	hostMetricsDoc = &httpapi.Doc{ID: "getHostMetrics", Summary: "Read the metrics of a host and its guests",
		Returns: plainText,
		Others:  map[int]any{http.StatusNotFound: plainText, http.StatusServiceUnavailable: plainText}}
	restoreSnapshotDoc = &httpapi.Doc{ID: "restoreSnapshot", Summary: "Replace the state with a saved one",
		Returns: api.StateRestore{}, Takes: binary, Headers: []string{passphraseHeader}}
	putObjectDoc = &httpapi.Doc{ID: "putObject", Summary: "Write an object", Takes: binary,
		Headers: []string{"If-None-Match"}, Others: map[int]any{http.StatusPreconditionFailed: failure{}}}
	sshDoc = &httpapi.Doc{ID: "openSSH", Summary: "Open a WebSocket to port 22 of a guest",
		Others: map[int]any{http.StatusSwitchingProtocols: nil}}
)
