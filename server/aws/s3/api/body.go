package api

import (
	"cmp"
	"crypto/md5" //nolint:gosec // only its size
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"hash"
	"io"
	"net/http"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/objects"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/aws"
	"github.com/kilonova-cloud/kilonova/server/aws/s3"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
)

// The header contentHash has the SHA-256 of the body, or one of the other values.
const (
	contentHash     = "X-Amz-Content-Sha256"
	unsignedPayload = "UNSIGNED-PAYLOAD"
	unsignedChunks  = "STREAMING-UNSIGNED-PAYLOAD-TRAILER"
	signedChunks    = "STREAMING-AWS4-HMAC-SHA256-PAYLOAD"
	signedTrailer   = signedChunks + "-TRAILER"

	decodedLength  = "X-Amz-Decoded-Content-Length"
	checksumPrefix = "X-Amz-Checksum-"
	// stallTimeout is how long a client may send nothing.
	stallTimeout = 30 * time.Second
)

var errIncomplete = invalid("IncompleteBody", "The body of the request ended early.")

// bodyError returns the error of a client's connection in S3's terms.
func bodyError(err error) error {
	var (
		status *httpapi.StatusError
		known  *structs.Error
	)
	switch {
	case err == nil || err == io.EOF || errors.As(err, &status) || errors.As(err, &known):
		return err
	case errors.Is(err, os.ErrDeadlineExceeded):
		return invalid("RequestTimeout", "The request sent nothing for %s.", stallTimeout)
	}
	return errIncomplete
}

// patient reads the body of a request for as long as the client goes on sending.
type patient struct {
	*call
	from  io.Reader
	ended bool
}

func (p *patient) Read(b []byte) (int, error) {
	control := http.NewResponseController(p.Writer)
	if !p.ended {
		_ = control.SetReadDeadline(time.Now().Add(stallTimeout)) // not every writer has deadlines
	}
	n, err := p.from.Read(b)
	if p.ended = err == io.EOF; p.ended { // the server now reads only to notice that the client has gone
		_ = control.SetReadDeadline(time.Time{})
	}
	return n, bodyError(err)
}

// hashed fails instead of ending if its data has another SHA-256.
type hashed struct {
	from io.Reader
	hash hash.Hash
	want string
}

func (h *hashed) Read(p []byte) (int, error) {
	n, err := h.from.Read(p)
	if h.hash.Write(p[:n]); err == io.EOF && !strings.EqualFold(hex.EncodeToString(h.hash.Sum(nil)), h.want) {
		err = invalid("XAmzContentSHA256Mismatch",
			"The provided 'x-amz-content-sha256' header does not match what was computed.")
	}
	return n, err
}

// body returns the request's data, in any of its forms. It reads nothing yet. The size is -1 if it is unknown.
func (c *call) body() (*s3.Body, error) {
	b := &s3.Body{Reader: &patient{call: c, from: c.Request.Request.Body}, Size: c.ContentLength}
	if err := c.expect(b); err != nil {
		return nil, err
	}
	switch form := c.header.Get(contentHash); {
	case form == unsignedChunks || form == signedChunks || form == signedTrailer:
		return b, c.unchunk(b, form)
	case strings.HasPrefix(form, "STREAMING-AWS4-ECDSA-P256-SHA256-PAYLOAD"):
		return nil, notImplemented("The form %s of a body is not implemented.", form)
	case c.header.Get("X-Amz-Trailer") != "" || c.announcesChunks():
		return nil, invalid("InvalidRequest", "Chunks and trailers need an x-amz-content-sha256 of STREAMING-.")
	case len(form) == 2*sha256.Size:
		b.Reader = &hashed{b.Reader, sha256.New(), form}
	case form != "" && form != unsignedPayload:
		return nil, badArgument("Invalid x-amz-content-sha256 (want a SHA-256, %s or a form of STREAMING-).",
			unsignedPayload)
	}
	return b, nil
}

// announcesChunks reports whether the headers say that the body has more bytes than its data. The encoding alone
// does not: clients repeat it from the headers of other objects.
func (c *call) announcesChunks() bool {
	size := c.header.Get(decodedLength)
	return size != "" && size != strconv.FormatInt(c.ContentLength, 10) &&
		strings.Contains(c.header.Get("Content-Encoding"), chunkedEncoding)
}

// data is body for the data of an object or part.
func (c *call) data() (*s3.Body, error) {
	b, err := c.body()
	if err == nil && b.Size < 0 {
		err = aws.Errorf(http.StatusLengthRequired, "MissingContentLength",
			"You must provide the Content-Length HTTP header.")
	}
	return b, err
}

// expect sets the MD5 and checksum that the headers announce.
func (c *call) expect(b *s3.Body) error {
	if text := c.header.Values("Content-Md5"); text != nil {
		sum, err := base64.StdEncoding.DecodeString(text[0])
		if err != nil || len(sum) != md5.Size {
			return invalid("InvalidDigest", "The Content-MD5 you specified was invalid.")
		}
		b.MD5 = sum
	}
	if c.query.Has("uploadId") && c.Method == http.MethodPost { // the checksum is that of the object
		return nil
	}
	sum, err := c.checksum()
	b.Algorithm = cmp.Or(sum.Algorithm, strings.ToUpper(cmp.Or(c.header.Get("X-Amz-Sdk-Checksum-Algorithm"),
		c.header.Get(checksumPrefix+"Algorithm"))))
	if sum.Value != "" {
		b.Checksum = func() string { return sum.Value }
	}
	return cmp.Or(err, s3.CheckAlgorithm(b.Algorithm))
}

var errTwoChecksums = invalid("InvalidRequest", "Expecting a single x-amz-checksum- header.")

// checksum returns the one in the headers, or none.
func (c *call) checksum() (sum objects.Checksum, err error) {
	for name, values := range c.header { // order-free: a second one is refused
		algorithm, ok := strings.CutPrefix(name, checksumPrefix)
		if !ok || algorithm == "Algorithm" || algorithm == "Type" || algorithm == "Mode" {
			continue
		}
		if sum.Algorithm != "" {
			return sum, errTwoChecksums
		}
		sum = objects.Checksum{Algorithm: strings.ToUpper(algorithm), Value: values[0]}
	}
	return sum, s3.CheckAlgorithm(sum.Algorithm)
}

// unchunk makes b return the data in its chunks.
func (c *call) unchunk(b *s3.Body, form string) error {
	size, err := strconv.ParseUint(c.header.Get(decodedLength), 10, 63)
	if err != nil {
		return aws.Errorf(http.StatusLengthRequired, "MissingContentLength",
			"You must provide the x-amz-decoded-content-length header.")
	}
	trailer := strings.ToLower(strings.TrimSpace(c.header.Get("X-Amz-Trailer")))
	chunks := newChunkReader(b.Reader, trailer)
	b.Reader, b.Size = chunks, int64(size)
	if form != unsignedChunks {
		if c.signature == nil || c.signature.V4.Signature == "" {
			return invalid("InvalidRequest", "Signed chunks need a signature of version 4.")
		}
		chunks.verify(c.signature.Signer(), c.signature.V4.Signature, form == signedTrailer)
	}
	algorithm, ok := strings.CutPrefix(trailer, strings.ToLower(checksumPrefix))
	switch {
	case trailer == "":
		return nil
	case b.Checksum != nil:
		return errTwoChecksums
	case !ok || algorithm == "" || form == signedChunks:
		return invalid("InvalidRequest", "Invalid x-amz-trailer %q (want one checksum, in a form with -TRAILER).",
			trailer)
	}
	b.Algorithm, b.Checksum = strings.ToUpper(algorithm), func() string { return chunks.trailerValue }
	return s3.CheckAlgorithm(b.Algorithm)
}
