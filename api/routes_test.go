package api

import (
	"context"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// routeRecorder refuses all requests, and notes their routes.
type routeRecorder struct {
	t      *testing.T
	mux    *http.ServeMux
	unused map[string]bool
}

func (r routeRecorder) RoundTrip(request *http.Request) (*http.Response, error) {
	_, route := r.mux.Handler(request)
	assert.NotEmpty(r.t, route, "the server has no route for %s %s", request.Method, request.URL)
	delete(r.unused, route)
	return &http.Response{StatusCode: http.StatusConflict, Body: http.NoBody, Request: request}, nil
}

// TestEveryRouteHasAMethod calls all methods, and compares their requests with the OpenAPI document.
func TestEveryRouteHasAMethod(t *testing.T) {
	t.Parallel()
	text, err := os.ReadFile(filepath.Join("..", "server", "native", "openapi.json"))
	require.NoError(t, err)
	var document struct{ Paths map[string]map[string]any }
	require.NoError(t, json.Unmarshal(text, &document))
	recorder := routeRecorder{t, http.NewServeMux(), map[string]bool{}}
	for path, methods := range document.Paths {
		for method := range methods {
			route := strings.ToUpper(method) + " " + path
			recorder.mux.Handle(route, http.NotFoundHandler())
			recorder.unused[route] = true
		}
	}
	require.Greater(t, len(recorder.unused), 150)
	c, err := New(Config{Address: "http://cloud.invalid", HTTP: &http.Client{Transport: recorder}})
	require.NoError(t, err)

	for _, method := range reflect.ValueOf(c).Methods() {
		var arguments []reflect.Value
		for parameter := range method.Type().Ins() {
			arguments = append(arguments, sample(t, parameter))
		}
		if method.Type().IsVariadic() {
			method.CallSlice(arguments)
		} else {
			method.Call(arguments)
		}
	}
	// The arguments of these choose the route.
	for _, order := range []DeploymentOrder{Pause, Resume, Fail} {
		_, _ = c.OrderDeployment(t.Context(), "x", order)
	}
	_, _ = c.Profile(t.Context(), "", "heap", 1)
	_, _ = recorder.RoundTrip(httptest.NewRequest(http.MethodGet, c.SSHURL("x"), nil))
	require.Empty(t, recorder.unused, "these routes need a method of Client")
}

// sample returns a value of a type in which no text is empty.
func sample(t *testing.T, of reflect.Type) reflect.Value {
	v := reflect.New(of).Elem()
	switch {
	case of == reflect.TypeFor[context.Context]():
		v.Set(reflect.ValueOf(t.Context()))
	case of.Kind() == reflect.String:
		v.SetString(string(Promote))
	case of == reflect.TypeFor[[]string]():
		v.Set(reflect.ValueOf([]string{"x"}))
	case of.Kind() == reflect.Pointer:
		v.Set(sample(t, of.Elem()).Addr())
	case of.Kind() == reflect.Struct:
		for field, value := range v.Fields() {
			if field.IsExported() {
				value.Set(sample(t, field.Type))
			}
		}
	}
	return v
}
