package region

import (
	"bytes"
	"io"
	"net/http"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Transport returns the transport of a server's own requests to a region, which may be its own. Answers of its own
// region are kept in memory, so they must be short.
func (l *Link) Transport(region string) http.RoundTripper { return transport{l, region} }

type transport struct {
	link   *Link
	region string
}

func (t transport) RoundTrip(r *http.Request) (_ *http.Response, err error) {
	l := t.link
	if t.region != l.regions.Own() {
		return l.Send(t.region, r)
	}
	select {
	case <-l.ready:
	case <-r.Context().Done():
		return nil, structs.Errorf(structs.KindUnavailable, "region %s does not serve its APIs yet", t.region)
	}
	own := r.Clone(r.Context())
	if own.RequestURI = r.URL.RequestURI(); own.Body == nil {
		own.Body = http.NoBody
	}
	defer func() { // no http.Server is above this call
		if p := recover(); p == http.ErrAbortHandler {
			err = structs.Errorf(structs.KindUnavailable, "region %s has cut its answer short", t.region)
		} else if p != nil {
			panic(p)
		}
	}()
	w := &bufferedAnswer{header: http.Header{}, status: http.StatusOK}
	l.answer(w, own)
	return &http.Response{StatusCode: w.status, Header: w.header, Body: io.NopCloser(&w.body), Request: r,
		ContentLength: int64(w.body.Len())}, nil
}

// bufferedAnswer is a http.ResponseWriter into memory.
type bufferedAnswer struct {
	header http.Header
	status int
	body   bytes.Buffer
}

func (w *bufferedAnswer) Header() http.Header { return w.header }

func (w *bufferedAnswer) WriteHeader(status int) { w.status = status }

func (w *bufferedAnswer) Write(p []byte) (int, error) { return w.body.Write(p) }
