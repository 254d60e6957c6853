// Package msgpack encodes everything that is replicated or sent over RPC.
//
// The format is what go-msgpack writes with sorted keys, so equal values have equal bytes on every
// server. This package handles the common types several times as fast, and lets equal strings share their
// memory. It passes other types, and input that it would not have written for any type, to go-msgpack.
// So results and errors are those of go-msgpack, with one exception: if a struct in a map lacks a
// field, go-msgpack may take it from the previous entry, and this package leaves it zero.
// BenchmarkInstance measures the speed.
package msgpack

import (
	"reflect"
	"slices"
	"sync"

	"github.com/hashicorp/go-msgpack/v2/codec"
)

// Raw is a value that is encoded already. Encode copies it into its result, so a part that many
// messages have needs to be encoded only once. It is not for the state. Use nil for no value:
// go-msgpack writes nothing for Raw{}, which breaks the message.
type Raw = codec.Raw

var handle = func() *codec.MsgpackHandle {
	h := &codec.MsgpackHandle{}
	h.Canonical = true
	h.Raw = true
	h.RawToString = true
	h.WriteExt = true
	return h
}()

var (
	encoders        = sync.Pool{New: func() any { return new(encoder) }}
	decoders        = sync.Pool{New: func() any { return NewDecoder(1 << 12) }}
	libraryEncoders = sync.Pool{New: func() any { return codec.NewEncoderBytes(&[]byte{}, handle) }}
	libraryDecoders = sync.Pool{New: func() any { return codec.NewDecoderBytes(nil, handle) }}
)

// maxBuffer is the size of the largest buffer that Encode keeps for its next call.
const maxBuffer = 64 << 10

// Encode returns the encoding of v.
func Encode(v any) ([]byte, error) { return encode(v, false) }

// EncodeSparse is Encode without most fields that have their zero value. Decoding the result into a
// new variable gives the same value. Equal values may have different bytes.
func EncodeSparse(v any) ([]byte, error) { return encode(v, true) }

func encode(v any, sparse bool) ([]byte, error) {
	e := encoders.Get().(*encoder)
	*e = encoder{out: e.out[:0], ids: e.ids[:0], sparse: sparse}
	if e.any(v); cap(e.out) > maxBuffer {
		return e.out, e.err
	}
	defer encoders.Put(e)
	return slices.Clone(e.out), e.err
}

// Append appends the encoding of v to b.
func Append(b []byte, v any) ([]byte, error) {
	e := encoder{out: b}
	e.any(v)
	return e.out, e.err
}

// Decode decodes data into v, which then does not refer to data. It skips fields that v does not have,
// because newer servers may send them.
func Decode(data []byte, v any) error {
	d := decoders.Get().(*Decoder)
	defer decoders.Put(d)
	return d.Decode(data, v)
}

// Decode is the function Decode with the strings that d remembers.
func (d *Decoder) Decode(data []byte, v any) error {
	if p := reflect.ValueOf(v); p.Kind() == reflect.Pointer && !p.IsNil() && p.Elem().IsZero() {
		d.in, d.failed = data, false
		d.value(layoutOf(p.Type().Elem()), p.UnsafePointer(), 0)
		if d.in = nil; !d.failed {
			return nil
		}
		p.Elem().SetZero()
	}
	return libraryDecode(data, v)
}

func libraryEncode(v any) (out []byte, err error) {
	e := libraryEncoders.Get().(*codec.Encoder)
	defer libraryEncoders.Put(e)
	e.ResetBytes(&out)
	err = e.Encode(v)
	e.ResetBytes(&[]byte{})
	return out, err
}

func libraryDecode(data []byte, v any) error {
	d := libraryDecoders.Get().(*codec.Decoder)
	defer libraryDecoders.Put(d)
	d.ResetBytes(data)
	defer d.ResetBytes(nil)
	return d.Decode(v)
}
