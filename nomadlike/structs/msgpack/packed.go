package msgpack

import (
	"encoding/hex"
	"math"
	"reflect"
	"slices"
	"strings"
	"unsafe"
)

// The packed form differs from the encoding in these ways:
//   - A field has its position in place of its name, and is left out if it has the zero value.
//   - UUIDs and hexadecimal strings take one byte for two digits. A UUID that comes again takes three bytes.
//   - A large number, such as a time, may be the difference to the one before it.
//
// The positions change with the program, so another program needs the Shape to read them. All else is part
// of snapshots, and must not change.

// Types of the extensions for strings.
const (
	extUUID     = iota
	extHex      // of any even length
	extRequest  // requestPrefix and a UUID
	extLoneUUID // a UUID in a shared field; extRepeated cannot refer to it
	extRepeated // the position of an earlier extUUID among those of the value
)

const (
	uuidLen       = 36
	requestPrefix = "req-"
	// maxFields is the number of positions that fit into one byte.
	maxFields = 128
	// maxIDs limits the UUIDs that a value can repeat, and so the time of the search.
	maxIDs = 32
)

// uuidPairs are the positions of a UUID's pairs of digits.
var uuidPairs = [16]uint8{0, 2, 4, 6, 9, 11, 14, 16, 19, 21, 24, 26, 28, 30, 32, 34}

// Pack returns the value that p points to in a form that needs a third of the memory of its encoding.
func Pack(p any) (string, error) {
	e := encoders.Get().(*encoder)
	defer encoders.Put(e)
	*e = encoder{out: e.out[:0], ids: e.ids[:0], packed: true}
	e.any(p)
	return string(e.out), e.err
}

// Unpack sets the zero value that p points to from a result of Pack for the same type. The value is the
// same as after Encode and Decode. Its strings may be parts of packed. Unpack panics on any other input.
func Unpack(packed string, p any) {
	v := reflect.ValueOf(p)
	d := beginUnpacking(packed)
	d.value(layoutOf(v.Type().Elem()), v.UnsafePointer(), 0)
	d.endUnpacking()
}

// AppendPacked appends the encoding of a packed value of type t. It is much faster than Unpack and Append.
func AppendPacked(b []byte, t reflect.Type, packed string) []byte {
	return layoutOf(t).appendPacked(b, packed)
}

func (l *layout) appendPacked(b []byte, packed string) []byte {
	d, e := beginUnpacking(packed), encoder{out: b}
	d.expand(l, &e)
	d.endUnpacking()
	return e.out
}

func beginUnpacking(packed string) *Decoder {
	d := decoders.Get().(*Decoder)
	d.in, d.failed, d.packed = unsafe.Slice(unsafe.StringData(packed), len(packed)), false, true
	return d
}

func (d *Decoder) endUnpacking() {
	if d.failed {
		panic("msgpack: a packed value does not fit its type")
	}
	d.in, d.packed, d.ids = nil, false, d.ids[:0]
	decoders.Put(d)
}

// packString writes a UUID, the id of a request or a hexadecimal string, and returns false for any other.
func (e *encoder) packString(s string) bool {
	switch id, request := strings.CutPrefix(s, requestPrefix); {
	case request:
		return e.uuid(extRequest, id)
	case len(s) != uuidLen || s[8] != '-':
		return len(s) <= maxString && len(s)%2 == 0 && e.hex(s)
	case e.alone:
		return e.uuid(extLoneUUID, s)
	}
	if i := slices.Index(e.ids, s); i >= 0 {
		e.out = append(e.out, codeFixExt1, extRepeated, byte(i))
		return true
	}
	ok := e.uuid(extUUID, s)
	if ok && len(e.ids) < maxIDs {
		e.ids = append(e.ids, s)
	}
	return ok
}

// digitValues has the value of each lower-case hexadecimal digit, and more than a byte for other characters.
var digitValues = func() (all [256]uint16) {
	for c := range all {
		all[c] = uint16(strings.IndexByte("0123456789abcdef", byte(c)))
	}
	return all
}()

// pair returns the value of two hexadecimal digits. It is above 0xff if either is another character.
func pair(high, low byte) uint16 { return digitValues[high]<<4 | digitValues[low] }

func (e *encoder) uuid(ext byte, s string) bool {
	if len(s) != uuidLen || s[8] != '-' || s[13] != '-' || s[18] != '-' || s[23] != '-' {
		return false
	}
	out, all := [18]byte{codeFixExt16, ext}, uint16(0)
	for i, at := range uuidPairs {
		value := pair(s[at], s[at+1])
		out[2+i], all = byte(value), all|value
	}
	if all <= 0xff {
		e.out = append(e.out, out[:]...)
	}
	return all <= 0xff
}

func (e *encoder) hex(s string) bool {
	out := append(e.out, codeExt8, byte(len(s)/2), extHex)
	for i := 0; i < len(s); i += 2 {
		value := pair(s[i], s[i+1])
		if value > 0xff {
			return false
		}
		out = append(out, byte(value))
	}
	e.out = out
	return true
}

// text consumes a packed string. Unless it is a part of the input, it is valid until the next call.
func (d *Decoder) text() (text []byte, ofInput bool) {
	d.spelled = d.spelled[:0]
	switch d.in[0] {
	case codeFixExt16:
		ext := d.take(2 + 16)
		if ext[1] == extRequest {
			d.spelled = append(d.spelled, requestPrefix...)
		} else if ext[1] == extUUID {
			d.ids = append(d.ids, ext[2:])
		}
		d.spelled = appendUUID(d.spelled, ext[2:])
	case codeFixExt1:
		d.spelled = appendUUID(d.spelled, d.ids[d.take(3)[2]])
	case codeExt8:
		d.spelled = hex.AppendEncode(d.spelled, d.take(3 + int(d.in[1]))[3:])
	default:
		return d.take(d.length(&stringCodes)), true
	}
	return d.spelled, false
}

func appendUUID(b, id []byte) []byte {
	const digits = "0123456789abcdef"
	out := [uuidLen]byte{8: '-', 13: '-', 18: '-', 23: '-'}
	for i, at := range uuidPairs {
		out[at], out[at+1] = digits[id[i]>>4], digits[id[i]&0xf]
	}
	return append(b, out[:]...)
}

func (d *Decoder) unpackString() string {
	text, ofInput := d.text()
	if ofInput && len(text) > 0 {
		return unsafe.String(&text[0], len(text))
	}
	return string(text)
}

// packLarge writes a signed number of eight bytes, usually a time. If it is close to the previous one, only
// the difference is written. An unsigned code marks a difference, and its lowest bit is the sign.
func (e *encoder) packLarge(n int64) {
	d := n - e.large
	switch folded := uint64(d<<1 ^ d>>63); {
	case e.alone || e.large == 0 || folded > math.MaxUint32:
		e.number(codeInt64, 8, uint64(n))
	case folded > math.MaxUint8:
		e.number(codeUint32, 4, folded)
	default:
		e.number(codeUint8, 1, folded)
	}
	if e.large = n; e.alone { // a decoder may skip this field, so later numbers cannot refer to it
		e.large = 0
	}
}

// isLarge reports whether a packed signed number that begins with a code is from packLarge.
func isLarge(code byte) bool { return code == codeInt64 || code == codeUint32 || code == codeUint8 }

func (d *Decoder) unpackLarge() int64 {
	code := d.take(1)[0]
	if n := number(d.take(int(heads[code].length))); code == codeInt64 {
		d.large = int64(n)
	} else {
		d.large += int64(n>>1) ^ -int64(n&1)
	}
	return d.large
}

// packFields writes a struct.
func (e *encoder) packFields(l *layout, p unsafe.Pointer) {
	head, alone := e.beginMap(len(l.fields)), e.alone
	for i := range l.fields {
		f := &l.fields[i]
		value, start := f.of(p), len(e.out)
		if f.omitEmpty && f.empty(value) {
			continue
		}
		e.out, e.alone = append(e.out, byte(i)), alone || f.shared // a decoder may skip a shared field
		if e.value(f.layout, value); !f.omitEmpty && string(e.out[start+1:]) == f.packedZero {
			e.out = e.out[:start]
		} else {
			head.entries++
		}
	}
	e.alone = alone
	e.endMap(head)
}

func (d *Decoder) unpackFields(l *layout, p unsafe.Pointer, depth int) {
	for range d.length(&mapCodes) {
		d.field(&l.fields[d.take(1)[0]], p, depth)
	}
}

// expand writes the encoding of a packed value.
func (d *Decoder) expand(l *layout, e *encoder) {
	switch {
	case d.in[0] == codeNil:
		e.out = append(e.out, d.take(1)...)
	case l.form == asString:
		d.expandString(e)
	case l.form == asInt && isLarge(d.in[0]):
		e.int(d.unpackLarge())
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
	text, _ := d.text()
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
