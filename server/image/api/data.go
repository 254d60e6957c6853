package api

import (
	"errors"
	"io"
	"mime"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/image"
)

// storeHeader names the store for the data.
const storeHeader = "X-Image-Meta-Store"

// upload answers PUT /v2/images/{image_id}/file.
func (s *service) upload(r *httpapi.Request) (any, error) {
	data, err := s.data(r)
	if err == nil {
		err = s.images.Upload(r.Context(), r.Caller, imageID(r), r.Header.Get(storeHeader), data)
	}
	return nil, uploadError(r, err)
}

// stage answers PUT /v2/images/{image_id}/stage.
func (s *service) stage(r *httpapi.Request) (any, error) {
	data, err := s.data(r)
	if err == nil {
		err = s.images.Stage(r.Context(), r.Caller, imageID(r), data)
	}
	return nil, uploadError(r, err)
}

// data returns the body of an upload with the size that the headers announce.
func (s *service) data(r *httpapi.Request) (image.Data, error) {
	media, _, err := mime.ParseMediaType(r.Header.Get("Content-Type"))
	if err != nil || media != "application/octet-stream" {
		return image.Data{}, httpapi.Statusf(http.StatusUnsupportedMediaType,
			"Image data is uploaded with the Content-Type application/octet-stream, not %q.",
			r.Header.Get("Content-Type"))
	}
	size := r.ContentLength
	if text := r.Header.Get("X-Openstack-Image-Size"); text != "" {
		n, err := strconv.ParseInt(text, 10, 64)
		if err != nil || n < 0 {
			return image.Data{}, httpapi.BadRequest("Invalid or missing image size in request headers.")
		}
		if size >= 0 && n != size {
			return image.Data{}, httpapi.BadRequest("x-openstack-image-size says %d bytes, Content-Length says %d.", n,
				size)
		}
		size = n
	}
	return image.Data{Size: size, Reader: &idleReader{r: r.Request.Body, control: http.NewResponseController(r.Writer),
		idle: s.opts.UploadIdle}}, nil
}

// drainTime limits how long the rest of a refused upload is read.
const drainTime = 30 * time.Second

// uploadError returns the response to a failed upload. It reads the rest of the body first, because
// most clients read the response only after they have sent everything, and would otherwise report a
// broken connection instead of the error.
func uploadError(r *httpapi.Request, err error) error {
	if err == nil {
		return nil
	}
	// a client that sends Expect waits for permission, or reads while it sends
	if !structs.IsKind(err, structs.KindTimeout) && r.Header.Get("Expect") == "" {
		_ = http.NewResponseController(r.Writer).SetReadDeadline(time.Now().Add(drainTime))
		_, _ = io.Copy(io.Discard, r.Request.Body)
	}
	if deleted := new(image.DeletedError); errors.As(err, &deleted) {
		return httpapi.Statusf(http.StatusGone, "%s", deleted)
	}
	return err
}

// idleReader fails with os.ErrDeadlineExceeded if no data arrives for a while.
type idleReader struct {
	r       io.Reader
	control *http.ResponseController
	idle    time.Duration
}

func (b *idleReader) Read(p []byte) (int, error) {
	_ = b.control.SetReadDeadline(time.Now().Add(b.idle)) // not every server supports deadlines
	n, err := b.r.Read(p)
	if errors.Is(err, io.EOF) {
		// From here on the server reads only to learn that the client has gone away. After other
		// errors the deadline stays: otherwise the server would wait for the rest of the body
		// before it responds.
		_ = b.control.SetReadDeadline(time.Time{})
	}
	return n, err
}

// download answers GET /v2/images/{image_id}/file with all data or the requested ranges. The status
// is 204 if the image has no data yet.
func (s *service) download(r *httpapi.Request) (any, error) {
	var stores []string
	for id := range strings.SplitSeq(r.Query().Get("prefer"), ",") {
		if id = strings.TrimSpace(id); id != "" {
			stores = append(stores, id)
		}
	}
	i, data, err := s.images.Download(r.Context(), r.Caller, imageID(r), stores)
	if err != nil || data == nil {
		return nil, err
	}
	defer func() { _ = data.Close() }()
	h := r.Writer.Header()
	h.Set("Content-Type", "application/octet-stream")
	if i.MD5 != "" {
		h.Set("Content-MD5", i.MD5)
	}
	h.Set("Etag", `"`+i.SHA512+`"`)
	w := &rangeWriter{ResponseWriter: r.Writer}
	http.ServeContent(w, withoutEmptySuffixes(r.Request, i.Size), "", time.Time{}, data)
	if w.refused {
		return nil, w.notSatisfiable(i.Size)
	}
	return httpapi.Written, nil
}
