package native

import (
	"fmt"
	"strconv"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
)

const numberParameter = `{"type": "string", "pattern": "^[0-9]{1,18}$"}`

var logQuery = onlyParameter(projectParameter + `, "console": {"type": "string", "enum": ["true", "false", ""]},
	"instance": {"type": "string"}, "version": ` + numberParameter + `, "offset": ` + numberParameter + `,
	"tail": ` + numberParameter)

// queryNumber returns a numberParameter, or 0.
func queryNumber(r *httpapi.Request, name string) uint64 {
	n, _ := strconv.ParseUint(r.Query().Get(name), 10, 63)
	return n
}

func (s *service) slotLog(r *httpapi.Request) (any, error) {
	return s.opts.Jobs.Log(r.Context(), r.Caller, r.Vars["name"], r.Vars["slot"], api.LogOptions{
		Console: flag(r, "console"), Version: queryNumber(r, "version"), InstanceID: r.Query().Get("instance"),
		Offset: int64(queryNumber(r, "offset")), Tail: int(queryNumber(r, "tail"))})
}

func listKeptLogs(r *httpapi.Request) (any, error) {
	id := func(l *jobs.KeptLog) string { return fmt.Sprint(l.InstanceID, "/", l.Version) }
	return listParts(r, "logs", jobs.KeptLogs, id, func(_ state.Reader, _ *jobs.Job, l *jobs.KeptLog) *api.KeptLog {
		return &api.KeptLog{Slot: l.Slot, Version: l.Version, InstanceID: string(l.InstanceID), Size: l.Data.Size,
			CreatedAt: stamp(l.CreatedAt)}
	})
}
