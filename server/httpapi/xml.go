package httpapi

import (
	"bytes"
	"cmp"
	"io"
	"mime"
	"net/http"
	"strconv"
	"strings"

	"github.com/kilonova-cloud/kilonova/server/httpapi/jsonxml"
)

// WithXML lets requests below a prefix have bodies in XML, and ask for XML by Accept or by the suffix .xml. next
// sees JSON only, so schemas, rules and the audit log apply as usual.
func WithXML(prefix string, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		path, suffix := strings.CutSuffix(r.URL.Path, ".xml")
		if !hasPathPrefix(path, prefix) {
			next.ServeHTTP(w, r)
			return
		}
		w.Header().Add("Vary", "Accept")
		r = r.Clone(r.Context())
		r.URL.Path, r.URL.RawPath = path, strings.TrimSuffix(r.URL.RawPath, ".xml")
		if t, _, _ := mime.ParseMediaType(r.Header.Get("Content-Type")); isXML(t) {
			r.Header.Set("Content-Type", "application/json")
			if r.ContentLength != 0 {
				r.Body, r.ContentLength = &xmlBody{ReadCloser: http.MaxBytesReader(w, r.Body, defaultMaxBody)}, -1
			}
		}
		if r.Method != http.MethodHead && (suffix || prefersXML(r.Header.Values("Accept"))) {
			r.Header.Set("Accept", "application/json")
			r.Header.Del("Accept-Encoding")
			w = &xmlWriter{ResponseWriter: w}
		}
		next.ServeHTTP(w, r)
	})
}

func isXML(mediaType string) bool {
	return mediaType == "application/xml" || mediaType == "text/xml" ||
		mediaType == "application/vnd.openstack.compute+xml"
}

// prefersXML reports whether the values of Accept give XML a higher weight than JSON.
func prefersXML(accept []string) bool {
	var xml, json float64
	for item := range strings.SplitSeq(strings.Join(accept, ","), ",") {
		t, params, _ := mime.ParseMediaType(item)
		weight, err := strconv.ParseFloat(params["q"], 64)
		if err != nil {
			weight = 1
		}
		if isXML(t) {
			xml = max(xml, weight)
		} else if strings.HasSuffix(t, "json") {
			json = max(json, weight)
		}
	}
	return xml > json
}

// xmlBody converts a body at its first Read, which is after the check of the token.
type xmlBody struct {
	io.ReadCloser
	converted *bytes.Reader
}

func (b *xmlBody) Read(p []byte) (int, error) {
	if b.converted == nil {
		text, err := io.ReadAll(b.ReadCloser)
		if err != nil || len(text) == 0 {
			return 0, cmp.Or(err, io.EOF)
		}
		if text, err = jsonxml.ToJSON(text); err != nil {
			return 0, Statusf(http.StatusBadRequest, "Malformed request body: %v", err)
		}
		b.converted = bytes.NewReader(text)
	}
	return b.converted.Read(p)
}

// xmlWriter converts a JSON body with a Content-Length, and passes others on. It sends the body within the
// handler's last Write, so that the limit on unread responses holds.
type xmlWriter struct {
	http.ResponseWriter
	status int
	length int // of the JSON; 0 if there is none to convert
	body   []byte
}

func (w *xmlWriter) WriteHeader(status int) {
	if w.status = status; strings.HasPrefix(w.Header().Get("Content-Type"), "application/json") {
		w.length, _ = strconv.Atoi(w.Header().Get("Content-Length"))
	}
	if w.length == 0 {
		w.ResponseWriter.WriteHeader(status)
	}
}

func (w *xmlWriter) Write(p []byte) (int, error) {
	if w.length == 0 {
		return w.ResponseWriter.Write(p)
	}
	if w.body = append(w.body, p...); len(w.body) < w.length {
		return len(p), nil
	}
	if text, err := jsonxml.FromJSON(w.body); err == nil { // JSON that is no object stays JSON
		w.body = text
		w.Header().Set("Content-Type", "application/xml; charset=UTF-8")
	}
	return len(p), writeBody(w.ResponseWriter, w.status, w.body)
}

// Unwrap lets http.ResponseController set deadlines.
func (w *xmlWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }
