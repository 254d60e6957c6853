package httpapi

import (
	"bytes"
	"strconv"
	"strings"
	"sync"

	"github.com/klauspost/compress/gzip"
)

var gzipWriters = sync.Pool{New: func() any {
	w, _ := gzip.NewWriterLevel(nil, gzip.BestSpeed) // the level is valid
	return w
}}

// sendCompressed is send with gzip, if the client accepts it.
func (c *call) sendCompressed(status int, body []byte) error {
	h := c.w.Header()
	h.Add("Vary", "Accept-Encoding")
	if !AcceptsGzip(c.r.Header.Values("Accept-Encoding")) {
		return c.send(status, body)
	}
	var packed bytes.Buffer
	w := gzipWriters.Get().(*gzip.Writer)
	w.Reset(&packed)
	_, _ = w.Write(body) // a bytes.Buffer does not fail
	_ = w.Close()
	gzipWriters.Put(w)
	h.Set("Content-Encoding", "gzip")
	err := c.send(status, packed.Bytes())
	if err != nil { // nothing was written, and the error is not compressed
		h.Del("Content-Encoding")
	}
	return err
}

// AcceptsGzip reports whether the values of Accept-Encoding name gzip with a weight above 0.
func AcceptsGzip(values []string) bool {
	for item := range strings.SplitSeq(strings.ToLower(strings.Join(values, ",")), ",") {
		if name, weight, _ := strings.Cut(strings.ReplaceAll(item, " ", ""), ";q="); name == "gzip" {
			q, err := strconv.ParseFloat(weight, 64)
			return err != nil || q > 0
		}
	}
	return false
}
