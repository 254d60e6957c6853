package native

import (
	"net/http"

	"github.com/hashicorp/go-hclog"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/schema"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// MonitorService serves GET /v1/agent/monitor, a stream of the agent's log lines of ?log_level and
// above. A client that reads too slowly misses lines, so that it cannot block the agent.
func MonitorService(logger hclog.InterceptLogger) *httpapi.Service {
	m := monitor{logger}
	s := newService("/v1/agent/monitor", []httpapi.Route{{Method: http.MethodGet, Path: "",
		Rule: httpapi.Admin("kilonova:agent:monitor"), Query: monitorQuery, Handler: m.stream,
		Raw: true, WatchesToken: true,
		Doc: doc("streamLog", "Stream the server's log without an end", plainText)}})
	s.Scopes = policy.SystemScope
	return s
}

var monitorQuery = schema.Must(`{"type": "object", "properties": {"log_level": {"type": "string"}}}`)

const monitorEnded = "The log ends here, because the token is no longer accepted.\n"

type monitor struct{ logger hclog.InterceptLogger }

// logLines is a log sink for one client. It drops lines while its buffer is full.
type logLines chan []byte

func (l logLines) Write(p []byte) (int, error) {
	select {
	case l <- append([]byte(nil), p...):
	default:
	}
	return len(p), nil
}

func (m monitor) stream(r *httpapi.Request) (any, error) {
	name := r.Query().Get("log_level")
	if name == "" {
		name = "info"
	}
	level := hclog.LevelFromString(name)
	if level == hclog.NoLevel {
		return nil, structs.Errorf(structs.KindInvalid,
			"invalid log_level %q (want trace, debug, info, warn or error)", name)
	}
	out := make(logLines, 512)
	sink := hclog.NewSinkAdapter(&hclog.LoggerOptions{Output: out, Level: level})
	m.logger.RegisterSink(sink)
	defer m.logger.DeregisterSink(sink)
	r.Writer.Header().Set("Content-Type", "text/plain; charset=utf-8")
	r.Writer.WriteHeader(http.StatusOK)
	flush := http.NewResponseController(r.Writer)
	_ = flush.Flush()
	for {
		select {
		case line := <-out:
			if r.VerifyToken() != nil {
				_, _ = r.Writer.Write([]byte(monitorEnded))
				return httpapi.Written, nil
			}
			if _, err := r.Writer.Write(line); err != nil {
				return httpapi.Written, nil
			}
			if flush.Flush() != nil {
				return httpapi.Written, nil
			}
		case <-r.Context().Done():
			return httpapi.Written, nil
		}
	}
}
