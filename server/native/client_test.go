package native

import (
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/api"
)

// The client in api imports nothing of the server, so both declare the JSON of the responses. This
// test finds fields that only one of them has.
func TestClientKnowsAllFields(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ server, client any }{{hostView{}, api.Host{}}, {instanceView{}, api.Instance{}},
		{operationView{}, api.Operation{}}, {selfView{}, api.Self{}}, {memberView{}, api.Member{}},
		{peerView{}, api.Peer{}}, {portView{}, api.Port{}}, {volumeView{}, api.Volume{}},
		{volumeStoreView{}, api.VolumeStore{}}} {
		server, client := reflect.TypeOf(c.server), reflect.TypeOf(c.client)
		require.Equal(t, jsonFields(server, ""), jsonFields(client, ""), "%s and api.%s", server, client.Name())
	}
}

// jsonFields returns the paths of all fields that a type has in JSON, sorted.
func jsonFields(t reflect.Type, path string) []string {
	for t.Kind() == reflect.Pointer || t.Kind() == reflect.Slice {
		t = t.Elem()
	}
	var fields []string
	if t.Kind() == reflect.Struct {
		for i := range t.NumField() {
			if name, _, _ := strings.Cut(t.Field(i).Tag.Get("json"), ","); name != "" {
				fields = append(fields, jsonFields(t.Field(i).Type, path+"."+name)...)
			}
		}
	}
	if fields == nil { // such as a string or a time
		return []string{path}
	}
	slices.Sort(fields)
	return fields
}
