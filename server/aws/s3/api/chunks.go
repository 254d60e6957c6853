package api

import (
	"bufio"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"hash"
	"io"
	"net/http"
	"strconv"
	"strings"

	"github.com/kilonova-cloud/kilonova/server/aws"
	"github.com/kilonova-cloud/kilonova/server/identity/awssign"
)

const (
	chunkedEncoding = "aws-chunked"
	// maxLine bounds the header of a chunk, and each trailer.
	maxLine = 4096
	// maxTrailerLines allows for the checksum, its signature, and the empty lines that clients put around them.
	maxTrailerLines = 6
)

var errChunkSignature = aws.Errorf(http.StatusForbidden, aws.Mismatch,
	"The signature of a chunk does not match its data.")

func badChunk(what string) error {
	return invalid("IncompleteBody", "Invalid aws-chunked body: %s.", what)
}

// chunkReader decodes aws-chunked. It returns the data of a chunk before its signature is checked, so that its
// memory does not depend on the client. Only io.EOF says that all was right.
type chunkReader struct {
	from *bufio.Reader
	left int64 // of the chunk's data
	open bool  // a chunk has begun
	err  error

	trailer, trailerValue string // the name that the request has announced, or ""

	hash              hash.Hash // of the chunk; nil without signatures
	signer            awssign.Signer
	previous, claimed string // signatures of the last chunk and of this one
	signedTrailer     bool
}

func newChunkReader(r io.Reader, trailer string) *chunkReader {
	return &chunkReader{from: bufio.NewReaderSize(r, maxLine), trailer: trailer}
}

// verify requires signatures, which begin with that of the request.
func (r *chunkReader) verify(signer awssign.Signer, seed string, trailer bool) {
	r.hash, r.signer, r.previous, r.signedTrailer = sha256.New(), signer, seed, trailer
}

func (r *chunkReader) Read(p []byte) (n int, err error) {
	if r.err == nil && r.left == 0 {
		r.err = r.nextChunk()
	}
	if r.err != nil {
		return 0, r.err
	}
	n, err = r.from.Read(p[:min(int64(len(p)), r.left)])
	if r.left -= int64(n); r.hash != nil {
		r.hash.Write(p[:n])
	}
	r.err = early(err)
	return n, r.err
}

func early(err error) error {
	if err == io.EOF {
		return errIncomplete
	}
	return err
}

// line returns a line without its end. It returns io.EOF only if nothing is left.
func (r *chunkReader) line() (string, error) {
	line, err := r.from.ReadSlice('\n')
	switch {
	case errors.Is(err, bufio.ErrBufferFull):
		return "", badChunk("a line is too long")
	case err != nil && len(line) > 0:
		return "", early(err)
	}
	return strings.TrimSuffix(strings.TrimSuffix(string(line), "\n"), "\r"), err
}

// nextChunk ends a chunk and begins the next. After the last one it reads the rest of the body.
func (r *chunkReader) nextChunk() error {
	if r.open {
		if line, err := r.line(); err != nil {
			return early(err)
		} else if line != "" {
			return badChunk("a chunk is longer than its header says")
		}
		if err := r.checkSignature(); err != nil {
			return err
		}
	}
	line, err := r.line()
	if err != nil {
		return early(err)
	}
	digits, extension, _ := strings.Cut(line, ";")
	size, err := strconv.ParseUint(digits, 16, 63)
	if err != nil {
		return badChunk("a chunk has no size")
	}
	r.left, r.open, r.claimed = int64(size), true, strings.TrimPrefix(extension, "chunk-signature=")
	if size > 0 {
		return nil
	}
	if err := r.checkSignature(); err != nil {
		return err
	}
	return r.readTrailer()
}

func (r *chunkReader) checkSignature() error {
	if r.hash == nil {
		return nil
	}
	r.previous = r.signer.Chunk(r.previous, hex.EncodeToString(r.hash.Sum(nil)))
	if r.hash.Reset(); !awssign.Equal(r.previous, r.claimed) {
		return errChunkSignature
	}
	return nil
}

// readTrailer returns io.EOF if the body ends with the announced trailer and its signature.
func (r *chunkReader) readTrailer() error {
	var signed, signature string
	for range maxTrailerLines {
		line, err := r.line()
		name, value, _ := strings.Cut(line, ":")
		switch name, value = strings.ToLower(name), strings.TrimSpace(value); {
		case err == io.EOF && r.trailer != "" && r.trailerValue == "":
			return invalid("MalformedTrailerError", "The body lacks the trailer %s.", r.trailer)
		case err == io.EOF && r.signedTrailer &&
			!awssign.Equal(r.signer.Trailer(r.previous, awssign.Hash([]byte(signed))), signature):
			return errChunkSignature
		case err != nil:
			return err
		case line == "":
		case name == r.trailer && name != "" && signed == "":
			r.trailerValue, signed = value, name+":"+value+"\n"
		case name == "x-amz-trailer-signature" && r.signedTrailer:
			signature = value
		default:
			return invalid("MalformedTrailerError", "The body has a trailer that x-amz-trailer does not announce.")
		}
	}
	return badChunk("it goes on after the last chunk")
}
