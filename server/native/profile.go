package native

import (
	"bytes"
	"cmp"
	"net/http"
	"runtime"
	"runtime/pprof"
	"strconv"
	"time"

	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/schema"
)

var profileQuery = schema.Must(`{"type": "object", "additionalProperties": false, "properties": {
	"seconds": {"type": "string", "pattern": "^[1-9][0-9]{0,2}$"}}}`)

// profile answers with a profile of this agent for go tool pprof. Profiles have the names of functions
// and no data.
func profile(r *httpapi.Request) (any, error) {
	var out bytes.Buffer
	var err error
	switch name := r.Vars["name"]; name {
	case "cpu":
		err = profileProcessor(r, &out)
	case "heap":
		runtime.GC() // otherwise the profile is as old as the last collection
		fallthrough
	case "goroutine":
		err = pprof.Lookup(name).WriteTo(&out, 0)
	default:
		err = httpapi.Statusf(http.StatusNotFound, "There is no profile %q (want cpu, heap or goroutine).", name)
	}
	if err != nil {
		return nil, err
	}
	r.Writer.Header().Set("Content-Type", "application/octet-stream")
	_, err = r.Writer.Write(out.Bytes())
	return httpapi.Written, err
}

func profileProcessor(r *httpapi.Request, out *bytes.Buffer) error {
	seconds, _ := strconv.Atoi(cmp.Or(r.Query().Get("seconds"), "10")) // the schema has checked it
	if pprof.StartCPUProfile(out) != nil {
		return httpapi.Statusf(http.StatusConflict, "Another profile of the processor is being taken. Try again later.")
	}
	defer pprof.StopCPUProfile()
	select {
	case <-time.After(time.Duration(seconds) * time.Second):
	case <-r.Context().Done():
	}
	return nil
}
