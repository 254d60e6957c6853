package native

import (
	"errors"
	"io"
	"net/http"
	"time"

	"github.com/kilonova-cloud/kilonova/server/httpapi"
)

const (
	uploadIdle = time.Minute // how long an upload may send nothing
	// uploadDrain limits how long the rest of a refused upload is read.
	uploadDrain = 30 * time.Second
)

// receiveUpload passes the body of a Raw route to store. After a failure it reads the rest, because browsers
// read the response only when they have sent everything.
func receiveUpload(r *httpapi.Request, store func(io.Reader) error) error {
	data := &uploadReader{body: r.Request.Body, control: http.NewResponseController(r.Writer)}
	err := store(data)
	if err != nil && data.end == nil && r.Header.Get("Expect") == "" {
		_ = data.control.SetReadDeadline(time.Now().Add(uploadDrain))
		_, _ = io.Copy(io.Discard, data.body)
	}
	return err
}

type uploadReader struct {
	body    io.Reader
	control *http.ResponseController
	end     error
}

func (u *uploadReader) Read(p []byte) (int, error) {
	if u.end != nil {
		return 0, u.end
	}
	_ = u.control.SetReadDeadline(time.Now().Add(uploadIdle)) // test recorders do not support deadlines
	n, err := u.body.Read(p)
	switch {
	case errors.Is(err, io.EOF):
		_ = u.control.SetReadDeadline(time.Time{}) // it would cancel the request while the data is stored
		u.end = io.EOF
	case err != nil:
		u.end = httpapi.BadRequest("the upload broke off: %v", err)
	}
	return n, u.end
}
