package msgpack

import (
	"encoding/hex"
	"reflect"
)

// The packed form is for memory only, because it changes with the program. It differs from the encoding
// in three ways: a field has its position in place of its name, fields with the zero value are left out,
// and UUIDs and hexadecimal strings take one byte for two digits.

// Types of the extensions for strings.
const (
	extUUID = iota
	extHex
)

const (
	uuidLen = 36
	// maxFields is the number of positions that fit into one byte.
	maxFields = 128
)

// uuidParts are the positions of a UUID's groups of digits.
var uuidParts = [...][2]int{{0, 8}, {9, 13}, {14, 18}, {19, 23}, {24, uuidLen}}

// Pack returns the value that p points to in a form that needs a third of the memory of its encoding.
func Pack(p any) (string, error) {
	e := encoders.Get().(*encoder)
	defer encoders.Put(e)
	*e = encoder{out: e.out[:0], packed: true}
	e.any(p)
	return string(e.out), e.err
}

// Unpack sets the zero value that p points to from a result of Pack for the same type. The value is the
// same as after Encode and Decode.
func Unpack(packed string, p any) {
	d := decoders.Get().(*Decoder)
	defer decoders.Put(d)
	v := reflect.ValueOf(p).Elem()
	d.unpacking(packed, func() { d.value(layoutOf(v.Type()), v, 0) })
}

// AppendPacked appends the encoding of a packed value of type t. It is much faster than Unpack and Append.
func AppendPacked(b []byte, t reflect.Type, packed string) []byte {
	d := decoders.Get().(*Decoder)
	defer decoders.Put(d)
	e := encoder{out: b}
	d.unpacking(packed, func() { d.expand(layoutOf(t), &e) })
	return e.out
}

func (d *Decoder) unpacking(packed string, read func()) {
	d.buffer = append(d.buffer[:0], packed...)
	d.in, d.failed, d.packed = d.buffer, false, true
	if read(); d.failed {
		panic("msgpack: a packed value does not fit its type")
	}
	d.packed = false
}

// packString writes a UUID or a hexadecimal string, and returns false for any other.
func (e *encoder) packString(s string) bool {
	start, ok := len(e.out), false
	switch {
	case len(s) == uuidLen && s[8] == '-' && s[13] == '-' && s[18] == '-' && s[23] == '-':
		e.out, ok = append(e.out, codeFixExt16, extUUID), true
		for _, part := range uuidParts {
			ok = ok && e.digits(s[part[0]:part[1]])
		}
	case len(s) >= 32 && len(s) <= maxString && len(s)%2 == 0:
		e.out = append(e.out, codeExt8, byte(len(s)/2), extHex)
		ok = e.digits(s)
	}
	if !ok {
		e.out = e.out[:start]
	}
	return ok
}

// digitValues has one more than the value of each lower-case hexadecimal digit.
var digitValues = func() (all [256]byte) {
	for value, digit := range []byte("0123456789abcdef") {
		all[digit] = byte(value) + 1
	}
	return all
}()

func (e *encoder) digits(s string) bool {
	for i := 0; i < len(s); i += 2 {
		high, low := digitValues[s[i]], digitValues[s[i+1]]
		if high == 0 || low == 0 {
			return false
		}
		e.out = append(e.out, (high-1)<<4|(low-1))
	}
	return true
}

// text consumes a string. The result is valid until the next call.
func (d *Decoder) text() []byte {
	switch {
	case !d.packed:
	case d.in[0] == codeFixExt16:
		digits := d.take(2 + 16)[2:]
		for _, part := range uuidParts {
			n := (part[1] - part[0]) / 2
			hex.Encode(d.spelled[part[0]:], digits[:n])
			digits, d.spelled[part[1]] = digits[n:], '-'
		}
		return d.spelled[:uuidLen]
	case d.in[0] == codeExt8:
		return hex.AppendEncode(d.spelled[:0], d.take(3 + int(d.in[1]))[3:])
	}
	return d.take(d.length(&stringCodes))
}

// packFields writes a struct.
func (e *encoder) packFields(l *layout, v reflect.Value) {
	head := e.beginMap(len(l.fields))
	for i := range l.fields {
		f := &l.fields[i]
		value, start := f.of(v), len(e.out)
		if f.omitEmpty && f.empty(value) {
			continue
		}
		e.out = append(e.out, byte(i))
		if e.value(f.layout, value); !f.omitEmpty && string(e.out[start+1:]) == f.packedZero {
			e.out = e.out[:start]
		} else {
			head.entries++
		}
	}
	e.endMap(head)
}

func (d *Decoder) unpackFields(l *layout, v reflect.Value, depth int) {
	for range d.length(&mapCodes) {
		d.field(&l.fields[d.take(1)[0]], v, depth)
	}
}

// expand writes the encoding of a packed value.
func (d *Decoder) expand(l *layout, e *encoder) {
	switch {
	case d.in[0] == codeNil:
		e.out = append(e.out, d.take(1)...)
	case l.form == asString:
		d.expandString(e)
	case l.form == asPointer:
		d.expand(l.elem, e)
	case l.form == asList || l.form == asMap:
		kind := heads[d.in[0]].kind
		n := d.length(kind)
		e.length(kind, n)
		for range n {
			if l.form == asMap {
				d.expandString(e)
			}
			d.expand(l.elem, e)
		}
	case l.form == asStruct:
		d.expandFields(l, e)
	default:
		n, _ := Len(d.in)
		e.out = append(e.out, d.take(n)...)
	}
}

func (d *Decoder) expandString(e *encoder) {
	text := d.text()
	e.length(&stringCodes, len(text))
	e.out = append(e.out, text...)
}

func (d *Decoder) expandFields(l *layout, e *encoder) {
	left, head := d.length(&mapCodes), e.beginMap(len(l.fields))
	for i := range l.fields {
		switch f := &l.fields[i]; {
		case left > 0 && d.in[0] == byte(i):
			d.in, left, e.out = d.in[1:], left-1, append(e.out, f.key...)
			d.expand(f.layout, e)
		case f.omitEmpty:
			continue
		default:
			e.out = append(append(e.out, f.key...), f.zero...)
		}
		head.entries++
	}
	e.endMap(head)
}
