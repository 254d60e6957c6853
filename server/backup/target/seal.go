package target

import (
	"bytes"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"

	"github.com/klauspost/compress/zstd"
	"github.com/minio/sio"
)

// version is the format that this package writes, and the newest that it reads.
const version = 1

// A sealed file begins with the magic, the version, the version's complement and a salt. The
// complement tells a newer version, which must be left alone, from a flipped bit.
const (
	magic      = "KNBK"
	saltSize   = 32
	headerSize = len(magic) + 2 + saltSize
)

// After its header, a sealed file consists of the packages of DARE 2.0. All but the last one are full.
const (
	packageHeaderSize = 16
	packageOverhead   = packageHeaderSize + 16 // with the tag
	fullPackageSize   = packageOverhead + 64<<10
)

var errLength = errors.New("its length is invalid")

// lastPackage returns the offset of the last package in a sealed file, or false if no such file has the size.
func lastPackage(size int64) (offset int64, ok bool) {
	body := size - int64(headerSize)
	offset = int64(headerSize) + (body-1)/fullPackageSize*fullPackageSize
	return offset, size-offset > packageOverhead
}

// endsFile reports whether header is that of a last package with a size.
func endsFile(header []byte, size int64) bool {
	payload := int64(binary.LittleEndian.Uint16(header[2:])) + 1
	isLast := header[4]&0x80 != 0
	return header[0] == sio.Version20 && isLast && payload+packageOverhead == size
}

// newerError is the version of a file that a later release has written.
type newerError int

func (e newerError) Error() string {
	return fmt.Sprintf("has the format %d, and this release reads only formats up to %d: use a newer release of "+
		"Kilonova", int(e), version)
}

// derive returns the HMAC-SHA-256 of the concatenated parts.
func derive(key []byte, parts ...[]byte) []byte {
	mac := hmac.New(sha256.New, key)
	for _, part := range parts {
		_, _ = mac.Write(part)
	}
	return mac.Sum(nil)
}

// maxSealed returns a bound of the size of a sealed file with up to plain bytes.
func maxSealed(plain int64) int64 { return plain + plain/64 + 1024 }

// buffers holds buffers that fit a sealed chunk.
var buffers = sync.Pool{New: func() any { return new(make([]byte, 0, maxSealed(ChunkSize))) }}

// window is how far the encoder looks back. It keeps twice as much, and at its fastest finds little further away.
const window = 512 << 10

// The options of the codecs are constant and valid. With a concurrency of 1 they start no
// goroutines, so a pool may drop them without Close.
var encoders = sync.Pool{New: func() any {
	e, _ := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1),
		zstd.WithEncoderCRC(false), zstd.WithWindowSize(window))
	return e
}}

// opener decrypts and decompresses one kind of sealed file.
type opener struct {
	limit    int64 // of the plain data, in bytes
	decoders sync.Pool
}

var (
	chunkOpener    = &opener{limit: ChunkSize}
	manifestOpener = &opener{limit: maxManifestSize}
)

// fileCipher has the key of one file. Because the key depends on the name, a file does not open
// under another name.
func fileCipher(key, header []byte, name string) sio.Config {
	return sio.Config{Key: derive(key, header, []byte(name)), MinVersion: sio.Version20, MaxVersion: sio.Version20}
}

// seal compresses and encrypts plain, which must not be empty. It uses the memory of buffer for
// the result.
func seal(buffer, key []byte, name string, plain []byte) ([]byte, error) {
	scratch := buffers.Get().(*[]byte)
	defer buffers.Put(scratch)
	encoder := encoders.Get().(*zstd.Encoder)
	compressed := encoder.EncodeAll(plain, *scratch)
	encoders.Put(encoder)

	header := append(append(buffer[:0], magic...), version, ^byte(version))
	header = append(header, random(saltSize)...)
	out := bytes.NewBuffer(header)
	w, err := sio.EncryptWriter(out, fileCipher(key, header, name))
	if err != nil {
		return nil, err
	}
	_, err = w.Write(compressed)
	if err := errors.Join(err, w.Close()); err != nil {
		return nil, err
	}
	return out.Bytes(), nil
}

// open reverses seal. Each error but a newerError means that the file is corrupt or the key wrong.
func (o *opener) open(key []byte, name string, sealed []byte) ([]byte, error) {
	if len(sealed) <= headerSize || string(sealed[:len(magic)]) != magic {
		return nil, errors.New("its header is invalid")
	}
	switch v := sealed[len(magic)]; {
	case v == 0 || sealed[len(magic)+1] != ^v:
		return nil, errors.New("its header is invalid")
	case v > version:
		return nil, newerError(v)
	}
	header, body := sealed[:headerSize], sealed[headerSize:]
	// DecryptBuffer does not check that the last package has a whole header.
	if _, err := sio.DecryptedSize(uint64(len(body))); err != nil {
		return nil, errLength
	}
	scratch := buffers.Get().(*[]byte)
	defer buffers.Put(scratch)
	compressed, err := sio.DecryptBuffer(*scratch, body, fileCipher(key, header, name))
	if err != nil {
		return nil, errors.New("it fails authentication")
	}
	decoder, ok := o.decoders.Get().(*zstd.Decoder)
	if !ok {
		decoder, _ = zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(uint64(o.limit)))
	}
	defer o.decoders.Put(decoder)
	plain, err := decoder.DecodeAll(compressed, nil)
	if err != nil {
		return nil, errors.New("it cannot be decompressed")
	}
	return plain, nil
}

func random(n int) []byte {
	b := make([]byte, n)
	_, _ = rand.Read(b) // never fails
	return b
}
