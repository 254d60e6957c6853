package walk

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testtool"
	"github.com/kilonova-cloud/kilonova/server/httpapi/schema"
)

// maxError is the most bytes that the answer to a refused request may have here.
const maxError = 1500

// TestErrorsDoNotRepeatTheirInput puts a long text into each value of each valid body, beside them as a key, and
// into the path, the query and the version.
func TestErrorsDoNotRepeatTheirInput(t *testing.T) {
	testtool.Slow(t)
	t.Parallel()
	w := newWalk(t, "")
	long := strings.Repeat("a word ", maxError/2)
	w.withEachRequest(func(v *visit, valid request) {
		rewind, info := w.core.Checkpoint(), w.core.Info
		try := func(where string, req request) {
			w.requests++
			if a := w.send(req); a.Code >= 400 && a.Body.Len() > maxError || a.Code == http.StatusInternalServerError {
				w.report(v.String()+":", fmt.Sprintf("%s (%d, %d bytes)", where, a.Code, a.Body.Len()))
			}
			rewind()
			w.core.Info = info
		}
		if req := valid; !v.route.WatchesToken {
			path, _, _ := strings.Cut(valid.path, "?")
			req.path = path + "?limit=" + url.QueryEscape(long)
			try("query", req)
			req.path = path[:strings.LastIndex(path, "/")+1] + url.PathEscape(long)
			try("path", req)
			req = valid
			req.version += strings.ReplaceAll(long, " ", "")
			try("version", req)
		}
		body, _, _ := schema.Decode([]byte(valid.body)) // nil for image data
		for _, object := range objectsIn(body) {
			before := maps.Clone(object)
			for _, key := range append(slices.Sorted(maps.Keys(object)), long) {
				object[key] = long
				text, err := json.Marshal(body)
				require.NoError(t, err)
				req := valid
				req.body = string(text)
				try(fmt.Sprintf("%.20s", key), req)
				clear(object)
				maps.Copy(object, before)
			}
		}
	})
	require.Empty(t, w.findings())
	require.Greater(t, w.requests, 1000)
}

// TestDeepAndHugeBodiesCostLittle counts the allocations of the whole process, so it is not parallel.
func TestDeepAndHugeBodiesCostLittle(t *testing.T) {
	w := newWalk(t, "")
	deep := `{"a":` + strings.Repeat(`{"a":[`, 4500) + strings.Repeat("]}", 4500) + "}"
	huge := `{"a":"` + strings.Repeat("a", 64<<20) + `"}`
	w.withEachRequest(func(v *visit, req request) {
		if !json.Valid([]byte(req.body)) {
			return // image data
		}
		for status, body := range map[int]string{http.StatusBadRequest: deep, http.StatusRequestEntityTooLarge: huge} {
			var before, after runtime.MemStats
			req.body = body
			runtime.ReadMemStats(&before)
			a := w.send(req)
			runtime.ReadMemStats(&after)
			require.Equal(t, status, a.Code, v)
			require.Less(t, a.Body.Len(), maxError, v)
			require.Less(t, after.TotalAlloc-before.TotalAlloc, uint64(4<<20), v)
		}
	})
}

// withEachRequest calls f with each valid request about the own side, by an administrator, after its setup.
func (w *walk) withEachRequest(f func(*visit, request)) {
	visits := slices.DeleteFunc(w.plan(w.services), func(v *visit) bool { return v.side != own })
	token := w.token(&user{name: "project admin"})
	withoutSetup := w.core.Checkpoint()
	for _, v := range visits {
		if withoutSetup(); v.setup != "" {
			w.run(v.setup, own)
		}
		f(v, request{method: v.route.Method, path: v.service.Prefix + w.expand(cmp.Or(v.path, v.route.Path), own),
			body: w.expand(v.body, own), header: w.expand(v.header, own), token: token, version: v.version,
			waits: v.waits})
	}
}
