package walk

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/server/httpapi/schema"
)

// TestKeysInAnotherCaseHaveNoEffect changes one key at a time in each valid body. A schema does not
// check a key in another case, so the handler must treat it like any unknown key.
func TestKeysInAnotherCaseHaveNoEffect(t *testing.T) {
	t.Parallel()
	w := newWalk(t, "")
	w.withEachRequest(w.changeKeys)
	for _, finding := range w.findings() {
		t.Error(finding)
	}
	require.Greater(t, w.requests, 1000)
}

// changeKeys sends each key of a visit's body in upper case: instead of the key, and beside it with
// a value of the wrong type. The status must be that for an unknown key, but Identity refuses the
// name of a secret, which it would store and show.
func (w *walk) changeKeys(v *visit, req request) {
	body, _, err := schema.Decode([]byte(req.body))
	if err != nil {
		return // none, or image data
	}
	rewind, info := w.core.Checkpoint(), w.core.Info
	statusWith := func(object map[string]any, key string, value any) int {
		object[key] = value
		text, err := json.Marshal(body)
		require.NoError(w.t, err)
		delete(object, key)
		w.requests++
		req.body = string(text)
		a := w.send(req)
		rewind()
		w.core.Info = info
		return a.Code
	}
	compare := func(object map[string]any, key string, value any) {
		got, want := statusWith(object, key, value), statusWith(object, key+"X", value)
		refusedSecret := got == http.StatusBadRequest && (key == "PASSWORD" || key == "BLOB")
		if got != want && !refusedSecret {
			w.report(v.String()+": a key in another case has an effect:",
				fmt.Sprintf("%s (%d, want %d)", key, got, want))
		}
	}
	for _, object := range objectsIn(body) {
		for _, key := range slices.Sorted(maps.Keys(object)) {
			upper, value := strings.ToUpper(key), object[key]
			// Keys that come from a variable are ids, which some services accept in both cases.
			if upper == key || !strings.Contains(v.body, `"`+key+`"`) {
				continue
			}
			compare(object, upper, [][]float64{{1.5}})
			delete(object, key)
			compare(object, upper, value)
			object[key] = value
		}
	}
}

// objectsIn returns the objects at all depths of a JSON value.
func objectsIn(value any) (objects []map[string]any) {
	children, _ := value.([]any)
	if object, ok := value.(map[string]any); ok {
		objects, children = append(objects, object), slices.Collect(maps.Values(object))
	}
	for _, child := range children {
		objects = append(objects, objectsIn(child)...)
	}
	return objects
}
